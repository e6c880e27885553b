package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// RollbackOptions select the keys and the target of a rollback.
type RollbackOptions struct {
	// Exactly one of Prefix, Key and All selects the keys.
	Prefix string
	Key    string
	All    bool
	// To is the state that the keys get.
	To Point
	// From is the state that is replaced; zero = the newest. Later writes are kept. With the
	// From of a dry run, a rollback makes only the changes that the dry run has counted.
	From Point
	// Cluster, if not empty, makes the call fail with ErrReset in any other cluster. Copy it from a
	// dry run together with From.
	Cluster string
	// DryRun counts and names the keys and changes nothing.
	DryRun bool
	// Message is as in [Message]. Each transaction carries it.
	Message string
}

// RollbackResult describes the changes of a rollback or an undo.
type RollbackResult struct {
	// From is the index whose state was replaced, and To the index whose state the keys got.
	From, To uint64
	// Cluster is the id of the cluster to which the indexes belong.
	Cluster string
	// Indexes has the index of the written change, for [Changes.Undo]; none if nothing is written.
	// An earlier attempt with the same From and author counts too, also in a dry run. Only until a
	// rolling upgrade is complete does a large change have several, one for each transaction.
	Indexes []uint64
	// FirstIndex and LastIndex are those of the first and the last transaction; 0 = none. Writes of
	// other clients can lie between them.
	FirstIndex, LastIndex uint64
	// Restored keys were missing, Reverted keys differed, and Deleted keys did not exist at To.
	Restored, Reverted, Deleted, Unchanged uint64
	// Skipped keys are held by a session, were to end with one, or have expired. Conflicts are keys
	// that another client has changed after From. The rollback writes neither.
	Skipped, Conflicts uint64
	// SkippedKeys and ConflictKeys have the first ten of each. A conflict has its last change.
	SkippedKeys  []string
	ConflictKeys []Difference
	// Withheld is the number of other keys that an undo has not written because of locked keys or
	// conflicts.
	Withheld uint64
	// Keys are the keys that are written, or that a dry run or a withheld undo would write. Each
	// has the change that it replaces, and no values. The list has up to 100 keys for each author
	// of those changes, and 1,000 in all.
	Keys []Difference
	// Incomplete reports that a partial undo has omitted keys that the token may not read, or that
	// the history has lost.
	Incomplete bool
	// Unfinished reports that the undone change was interrupted, or is still being written.
	Unfinished bool
	// Repeated reports that an undo had nothing left to write. The result then describes the
	// earlier attempt of the same author.
	Repeated bool
	// MergeAt is the index of the state whose values an undo with Merge has merged.
	MergeAt uint64
	// Merges is the preview in a dry run of such an undo: Before is the stored entry, and After has
	// the merged value and flags. Merged keys count as Reverted.
	Merges []Difference
	// Unparsable is the number of conflicts that NoVerify would merge.
	Unparsable uint64
}

// Rollback gives keys the values and flags that they had in an earlier state, with new, durable
// writes. It replaces all writes since then; to revert one change, use [Changes.Undo]. It needs
// write permission for the whole prefix, and only the context bounds its time.
//
// It writes the other keys if some are skipped or conflicts, so check these in the result. If there
// are no other keys, the result comes with ErrWithheld.
//
// After another error keys may be written, the result has only From and To, and the call may be
// repeated with them. ErrCompacted means that the history lacks changes of the keys after To.
func (c Changes) Rollback(ctx context.Context, o RollbackOptions) (RollbackResult, error) {
	if o.To.IsZero() {
		return RollbackResult{}, apicall.BadRequest("the target of the rollback is missing")
	}
	to, err := c.resolve(ctx, o.Prefix, o.Key, o.To, &o.Cluster)
	if err != nil {
		return RollbackResult{}, err
	}
	from, err := c.resolve(ctx, o.Prefix, o.Key, o.From, &o.Cluster)
	if err != nil {
		return RollbackResult{}, err
	}
	req := &request{Method: http.MethodPost, Path: "/rollback"}
	req.asRewrite(o.Cluster, o.Message, o.DryRun)
	req.set("all", strconv.FormatBool(o.All))
	if o.Prefix != "" {
		req.set("prefix", o.Prefix)
	}
	if o.Key != "" {
		req.set("key", o.Key)
	}
	req.setUint("from", from)
	req.setUint("to", to)
	result, err := c.sendRollback(ctx, req)
	result.From, result.To = from, to
	return result, err
}

// asRewrite sets what an undo, a rollback and an apply have in common. All may be repeated.
func (r *request) asRewrite(cluster, message string, dryRun bool) {
	r.Read = dryRun
	r.Harmless = true
	r.NoTimeout = true // the time grows with the keys
	r.Cluster = cluster
	r.Meta = new(apicall.Meta)
	r.set("dry_run", strconv.FormatBool(dryRun))
	r.setMessage(message)
}

// sendRollback sends the request for a rollback or an undo.
func (c Changes) sendRollback(ctx context.Context, req *request) (RollbackResult, error) {
	var resp struct {
		wire.RolledBack
		Keys         []Difference `json:"keys"`
		ConflictKeys []Difference `json:"conflict_keys"`
		Merges       []Difference `json:"merges"`
	}
	err := c.client.call(ctx, req, &resp)
	if err != nil && !errors.Is(err, ErrWithheld) {
		if !req.Read {
			apicall.MarkPartlyApplied(err)
		}
		return RollbackResult{}, err
	}
	skipped, skippedErr := decodeKeyObjects(resp.SkippedKeys)
	return RollbackResult{
		Cluster: req.Meta.Cluster, From: resp.From, To: resp.To,
		Indexes: resp.Indexes, FirstIndex: resp.FirstIndex, LastIndex: resp.LastIndex,
		Restored: resp.Restored, Reverted: resp.Reverted, Deleted: resp.Deleted, Unchanged: resp.Unchanged,
		Skipped: resp.Skipped, Conflicts: resp.Conflicts, Withheld: resp.Withheld,
		Keys: resp.Keys, SkippedKeys: skipped, ConflictKeys: resp.ConflictKeys,
		Incomplete: resp.Incomplete, Unfinished: resp.Unfinished, Repeated: resp.Repeated,
		MergeAt: resp.MergeAt, Merges: resp.Merges, Unparsable: resp.Unparsable,
	}, cmp.Or(skippedErr, err)
}

// CanUndoDeletion reports whether a node's history would keep the keys with a prefix, so that
// Undo could revert [Client.DeletePrefix]. It needs the same permission, and transfers no keys. The
// node may read many of them, so only the context bounds its time.
func (c Changes) CanUndoDeletion(ctx context.Context, prefix string) (bool, error) {
	req := &request{Method: http.MethodDelete, Path: "/kv", Read: true, NoTimeout: true}
	req.set("prefix", prefix)
	req.set("dry_run", "true")
	plan, err := c.client.fetch[wire.DeletionPlan](ctx, req)
	return plan.Undoable, err
}

// resolve returns the index that p selects now. A retry with an age or with the newest state would
// select another one. If it asks a node, it sets cluster to the id of that node's cluster. It
// reads key if there is one, and otherwise prefix, because the reach of the history depends on it.
func (c Changes) resolve(ctx context.Context, prefix, key string, p Point, cluster *string) (uint64, error) {
	if p.Index != 0 {
		return p.Index, nil
	}
	req := &request{Method: http.MethodGet, Path: "/kv", Read: true, Cluster: *cluster, Meta: new(apicall.Meta)}
	if key != "" {
		req.Path = keyPath(key)
	} else {
		req.set("prefix", prefix)
		req.setUint("limit", 1)
	}
	req.setPoint("at", p)
	err := c.client.call(ctx, req, &struct{}{})
	if IsNotFound(err) && req.Meta.Index > 0 {
		err = nil
	}
	*cluster = req.Meta.Cluster
	return req.Meta.Index, err
}

func decodeKeyObjects(all []wire.EncodedKey) (keys []string, err error) {
	for _, encoded := range all {
		key, err := encoded.DecodeKey()
		if err != nil {
			return nil, fmt.Errorf("decoding a key: %w", err)
		}
		keys = append(keys, string(key))
	}
	return keys, nil
}
