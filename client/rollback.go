package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// RollbackOptions select the keys and the target of a rollback.
type RollbackOptions struct {
	// Prefix of the keys. It is empty if and only if All is set.
	Prefix string
	All    bool
	// To is the state that the keys get.
	To Point
	// From is the state that is replaced; zero = the newest. Later writes are kept. With the
	// From of a dry run, a rollback makes only the changes that the dry run has counted. The
	// indexes N-1 as To and N as From undo the writes with the index N. Concurrent writes of one
	// client can share an index.
	From Point
	// Cluster, if not empty, makes the call fail with ErrReset in any other cluster. Copy it from a
	// dry run together with From.
	Cluster string
	// Partial lets the undo of one index write the other keys if some are conflicts or locked.
	// Other rollbacks always do that.
	Partial bool
	// DryRun counts the keys and changes nothing.
	DryRun bool
	// Message is as in [Txn.Message]. Each transaction carries it.
	Message string
}

// RollbackResult has the numbers of keys of a rollback.
type RollbackResult struct {
	// From is the index whose state was replaced, and To the index whose state the keys got.
	From, To uint64
	// Cluster is the id of the cluster to which the indexes belong.
	Cluster string
	// FirstIndex and LastIndex are the indexes of the writes; 0 = none. A rollback from LastIndex
	// to FirstIndex-1 undoes them. They include earlier attempts with the same From and token, also
	// in a dry run.
	FirstIndex, LastIndex uint64
	// Restored keys were missing, Reverted keys differed, and Deleted keys did not exist at To.
	Restored, Reverted, Deleted, Unchanged uint64
	// Skipped keys are held by a session, were to end with one, or have expired. Conflicts are keys
	// that another client has changed after From. The rollback writes neither.
	Skipped, Conflicts uint64
	// SkippedKeys and ConflictKeys have the first ten of each.
	SkippedKeys, ConflictKeys []string
	// Withheld is the number of other keys that the undo of one index has not written because of
	// locked keys or conflicts.
	Withheld uint64
}

// Rollback gives keys the values and flags that they had in an earlier state, with new, durable
// writes. It needs write permission for the whole prefix, and may take up to an hour.
//
// The undo of one index writes all keys or none, if they fit into one transaction (1,024 keys in
// about 1 MiB). Other rollbacks are not atomic. Check Skipped and Conflicts in the result, because
// they are not errors.
//
// After an error keys may be written, the result has only From and To, and the call may be repeated
// with them. ErrCompacted means that the history lacks changes of the prefix after To. If it has
// only a part of one index, Partial undoes that part.
func (c Changes) Rollback(ctx context.Context, o RollbackOptions) (RollbackResult, error) {
	if o.To.IsZero() {
		return RollbackResult{}, apicall.BadRequest("the target of the rollback is missing")
	}
	to, err := c.resolve(ctx, o.Prefix, o.To, &o.Cluster)
	if err != nil {
		return RollbackResult{}, err
	}
	from, err := c.resolve(ctx, o.Prefix, o.From, &o.Cluster)
	if err != nil {
		return RollbackResult{}, err
	}
	req := &request{Method: http.MethodPost, Path: "/rollback", Read: o.DryRun, Harmless: true, Extra: time.Hour}
	req.Cluster = o.Cluster
	req.Meta = new(apicall.Meta)
	req.set("prefix", o.Prefix)
	req.set("all", strconv.FormatBool(o.All))
	req.set("dry_run", strconv.FormatBool(o.DryRun))
	if o.Partial {
		req.set("partial", "true")
	}
	if o.Message != "" {
		req.set("message", o.Message)
	}
	req.setUint("from", from)
	req.setUint("to", to)
	var resp wire.RolledBack
	if err := c.client.call(ctx, req, &resp); err != nil {
		if !o.DryRun {
			apicall.MarkPartlyApplied(err)
		}
		return RollbackResult{From: from, To: to}, err
	}
	skipped, skippedErr := decodeKeyObjects(resp.SkippedKeys)
	conflicts, conflictsErr := decodeKeyObjects(resp.ConflictKeys)
	return RollbackResult{
		Cluster: req.Meta.Cluster, From: from, To: to, FirstIndex: resp.FirstIndex, LastIndex: resp.LastIndex,
		Restored: resp.Restored, Reverted: resp.Reverted, Deleted: resp.Deleted, Unchanged: resp.Unchanged,
		Skipped: resp.Skipped, Conflicts: resp.Conflicts, Withheld: resp.Withheld,
		SkippedKeys: skipped, ConflictKeys: conflicts,
	}, errors.Join(skippedErr, conflictsErr)
}

// CanUndoDeletion reports whether a node's history would keep the keys with a prefix, so that a
// Rollback could undo [Client.DeletePrefix]. It needs the same permission, and transfers no keys.
func (c Changes) CanUndoDeletion(ctx context.Context, prefix string) (bool, error) {
	req := &request{Method: http.MethodDelete, Path: "/kv", Read: true, Extra: time.Minute}
	req.set("prefix", prefix)
	req.set("dry_run", "true")
	plan, err := fetch[wire.DeletionPlan](ctx, c.client, req)
	return plan.Undoable, err
}

// resolve returns the index that p selects now. A retry with an age or with the newest state would
// select another one. If it asks a node, it sets cluster to the id of that node's cluster.
func (c Changes) resolve(ctx context.Context, prefix string, p Point, cluster *string) (uint64, error) {
	if p.Index != 0 {
		return p.Index, nil
	}
	req := &request{Method: http.MethodGet, Path: "/kv", Read: true, Cluster: *cluster, Meta: new(apicall.Meta)}
	req.set("prefix", prefix)
	req.setUint("limit", 1)
	req.setPoint("at", p)
	err := c.client.call(ctx, req, &struct{}{})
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
