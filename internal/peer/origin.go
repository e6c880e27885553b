package peer

import (
	"bytes"
	"context"
	"strings"

	"github.com/neogan74/konsul/internal/fair"
)

// maxOrigin bounds an origin, in bytes. The reader drops a longer one.
const maxOrigin = 1024

// origin is the body of a frameOrigin. It names the client's request that caused a call: the group
// and the member of its tenant, and its id, with a zero byte between them. It is empty for a call
// that a node makes for itself.
type origin []byte

func originSize(o fair.Tenant, requestID string) int {
	return len(o.Group) + 1 + len(o.Member) + 1 + len(requestID)
}

// appendOrigin appends the frame that goes before the request with the same id.
func appendOrigin(b []byte, id uint64, o fair.Tenant, requestID string) []byte {
	b = appendHead(b, frameOrigin, id, originSize(o, requestID))
	b = append(append(b, o.Group...), 0)
	b = append(append(b, o.Member...), 0)
	return append(b, requestID...)
}

func (o origin) tenant() fair.Tenant {
	group, rest, ok := strings.Cut(string(o), "\x00")
	if !ok {
		return fair.System
	}
	member, _, _ := strings.Cut(rest, "\x00")
	return fair.Tenant{Group: group, Member: member}
}

func (o origin) requestID() string { return string(o[bytes.LastIndexByte(o, 0)+1:]) }

type requestIDKey struct{}

// WithOrigin names the client's request that calls with the context are part of. The context of the
// other node's handler then has the tenant (fair.FromContext), and the id for its log.
func WithOrigin(ctx context.Context, o fair.Tenant, requestID string) context.Context {
	return context.WithValue(fair.NewContext(ctx, o), requestIDKey{}, requestID)
}

// RequestID returns the id that WithOrigin set, on this node or on the calling node; "" if there is
// none.
func RequestID(ctx context.Context) string {
	id, _ := ctx.Value(requestIDKey{}).(string)
	return id
}
