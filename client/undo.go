package client

import (
	"context"
	"net/http"
)

// UndoOptions select a change, or some of its keys.
type UndoOptions struct {
	// Index is that of the change, or of any of its parts.
	Index uint64
	// Keys are up to 1,024 exact names, which the change must have written; none = all its keys.
	// They are required if independent writes share the index; see [LogEntry.Independent].
	Keys []string
	// Cluster, DryRun and Message are as in [RollbackOptions].
	Cluster string
	DryRun  bool
	Message string
	// Partial writes the other keys if some are conflicts, locked, hidden from the token, or no
	// longer in the history.
	Partial bool
	// Merge reverts only the lines of the change in a text that was edited again, as git revert
	// does. The key remains a conflict if the edits overlap, or if it has JSON or YAML and the
	// result does not parse.
	Merge bool
	// MergeAt is the index of the state whose values are merged; 0 = the newest. Copy it and
	// Cluster from a dry run to store exactly its preview. A key that changed since is a conflict.
	MergeAt uint64
	// NoVerify skips the syntax check of a merge.
	NoVerify bool
}

// Undo gives the keys of one change the values and flags that they had before it, with new, durable
// writes. It keeps all later writes, and needs write permission only for these keys.
//
// If a key has changed since or is locked, it writes nothing, and the result comes with
// ErrWithheld. Check Skipped and Conflicts after a success too: with Partial, after an expiry, and
// for a key that changes while a large undo is being written.
//
// ErrNotFound means that the index has not changed a named key, or none that the token may read.
// ErrCompacted means that the history lacks the change, or a part of it. After another error keys
// may be written, and the call may be repeated.
func (c Changes) Undo(ctx context.Context, o UndoOptions) (RollbackResult, error) {
	req := &request{Method: http.MethodPost, Path: "/undo"}
	if len(o.Keys) > 0 {
		var err error
		req, err = keysRequest(req.Path, o.Keys)
		if err != nil {
			return RollbackResult{}, err
		}
	}
	req.asRewrite(o.Cluster, o.Message, o.DryRun)
	req.setUint("index", o.Index)
	if o.Partial {
		req.set("partial", "true")
	}
	if o.Merge {
		req.set("merge", "true")
	}
	if o.MergeAt != 0 {
		req.setUint("merge_at", o.MergeAt)
	}
	if o.NoVerify {
		req.set("no_verify", "true")
	}
	return c.sendRollback(ctx, req)
}
