package kv

import (
	"cmp"
	"context"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

const (
	// changeOverhead estimates the bytes of a change in the history without its key and value.
	changeOverhead = 100
	// keysPerYield is how many keys CanUndoDeletion reads before it lets other reads run.
	keysPerYield = 10_000
)

// PlanDeletion is the dry run of DeletePrefix. It is audited only if it fails.
func (k *KV) PlanDeletion(ctx context.Context, c *request.Caller, prefix []byte) (wire.DeletionPlan, error) {
	undoable, err := k.CanUndoDeletion(ctx, c, prefix)
	if err != nil {
		c.AddSubject(prefix)
		return wire.DeletionPlan{}, err
	}
	request.SkipAudit(c)
	return wire.DeletionPlan{Undoable: undoable}, nil
}

// CanUndoDeletion reports whether this node's history would keep the keys with a prefix, so that
// DeletePrefix could be undone. It needs the same permission.
func (k *KV) CanUndoDeletion(ctx context.Context, c *request.Caller, prefix []byte) (bool, error) {
	needed := permission.OnAll(acl.Keys, acl.Write).For(prefix)
	if err := cmp.Or(apierror.CheckPrefix("prefix", prefix), request.Require(c, needed)); err != nil {
		return false, err
	}
	v, _, err := k.backend.Read(ctx, c, request.ReadOptions{})
	if err != nil {
		return false, err
	}
	defer v.Close()
	room := k.node.History().UndoRoom()
	excluded := false
	subtract := func(key []byte, kv *record.KV) error {
		room -= int64(len(key) + len(kv.Value) + changeOverhead)
		excluded = excluded || k.node.History().IsShortLived(key)
		return nil
	}
	o := ListOptions{Prefix: prefix, Values: true, Limit: keysPerYield}
	for {
		if err := c.Ticket().AcquireWorker(); err != nil {
			return false, err
		}
		c.Ticket().ExtendDeadlines(0) // a large prefix may take longer than a usual request
		o.After, err = Walk(c, v, o, subtract)
		c.Ticket().ReleaseWorker()
		if err != nil {
			return false, err
		}
		undoable := room >= 0 && !excluded
		if !undoable || o.After == nil {
			return undoable, nil
		}
	}
}
