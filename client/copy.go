package client

import (
	"context"
	"net/http"
	"strconv"
	"strings"
)

// CopyOptions describe a copy or a move.
type CopyOptions struct {
	// Source and Destination are two keys, or two folders, which end with a slash. One folder must
	// not contain the other.
	Source, Destination string
	// Move also deletes each key of the source, in the transaction that writes its copy.
	Move bool
	// Prune removes the keys of the destination that the source lacks. It excludes Move.
	Prune bool
	// From is the state that is copied and compared. It and the other fields are as in
	// [ApplyOptions].
	From             Point
	Partial, DryRun  bool
	Cluster, Message string
}

// Copy is [Changes.Apply] with the stored keys of the source as its items. The copies get their
// flags and the rest of their TTLs, but no locks. Keys that end with a session count as Skipped.
//
// It needs read permission for the whole source, and write permission to move it. If the source has
// no key, the error matches ErrNotFound. It refuses to copy a key that is excluded from the history
// to one that is not.
func (c Changes) Copy(ctx context.Context, o CopyOptions) (ApplyResult, error) {
	key := o.Source
	if strings.HasSuffix(key, "/") {
		key = ""
	}
	from, err := c.resolve(ctx, o.Source, key, o.From, &o.Cluster)
	if err != nil {
		return ApplyResult{}, err
	}
	req := &request{Method: http.MethodPost, Path: "/copy"}
	req.asRewrite(o.Cluster, o.Message, o.DryRun)
	req.set("source", o.Source)
	req.set("destination", o.Destination)
	req.set("move", strconv.FormatBool(o.Move))
	req.set("prune", strconv.FormatBool(o.Prune))
	req.set("partial", strconv.FormatBool(o.Partial))
	req.setUint("from", from)
	result, err := c.sendApply(ctx, req)
	result.From = from
	return result, err
}
