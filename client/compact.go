package client

import (
	"context"
	"errors"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/neogan74/konsul/client/wire"
)

// compactWait is how long a node waits for a compaction before it responds.
const compactWait = 10 * time.Minute

// The types of a compaction.
type (
	// CompactOptions configure a compaction.
	CompactOptions = wire.CompactRequest
	// CompactResult is the result of a compaction.
	CompactResult = wire.CompactResult
	// DroppedHistory says what a drop of the history has removed.
	DroppedHistory = wire.DroppedHistory
	// DiskUsage is the size of a node's files by part, in bytes.
	DiskUsage = wire.DiskUsage
)

// Compact frees unused disk space on one node; use Cluster.Node to choose it. It needs the
// permission cluster: write. A drop of the history also needs write on all keys with its prefix.
func (a Admin) Compact(ctx context.Context, o CompactOptions) (CompactResult, error) {
	if !utf8.ValidString(o.Prefix) { // JSON would turn it into another prefix
		return CompactResult{}, errors.New("the prefix is not UTF-8: drop the history of a shorter prefix")
	}
	req := &request{Method: http.MethodPost, Path: "/admin/compact", Document: o, Extra: compactWait}
	return a.client.fetch[CompactResult](ctx, req)
}
