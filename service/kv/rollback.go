package kv

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// RollbackOptions selects the keys and the target of a rollback.
type RollbackOptions struct {
	// Prefix selects the keys; empty = all keys.
	Prefix []byte
	// Key, if not nil, selects exactly this key instead.
	Key []byte
	// To is the state that the keys get. From is the state that is replaced; zero = the newest.
	// Writes after From are kept.
	To, From wire.Point
	// DryRun only counts and names the keys, including the conflicts so far.
	DryRun bool
}

// Rollback gives keys the values that they had in an earlier state. It runs as a job. A part may be
// written after an error, and the call may be repeated with the same indexes. The error is
// compacted if the history does not reach back to To.
//
// The caller needs write permission for every key with the prefix. With hidden keys the result
// would be a state that never existed.
func (k *KV) Rollback(ctx context.Context, c *request.Caller, o RollbackOptions) (result wire.RolledBack, err error) {
	if err := cmp.Or(o.check(), request.Require(c, o.permission())); err != nil {
		return result, err
	}
	err = k.rewrite(ctx, c, o.Prefix, o.DryRun, func(j *rewriteJob) error {
		to, from, err := k.openPair(ctx, c, request.ReadOptions{}, o.To, o.From)
		if err != nil {
			return err
		}
		defer to.Close()
		defer from.Close()
		if to.Index() > from.Index() {
			return apierror.BadRequest("cannot roll back from index %d to the later index %d", from.Index(), to.Index())
		}
		err = j.plan(commitOptions{from: from, target: to.Index()}, func(p *planner) error {
			if o.Key != nil {
				return p.rollBackKey(o.Key, to)
			}
			return p.rollBackPrefix(o.Prefix, to)
		})
		result = j.report.rolledBack(from.Index(), to.Index())
		return err
	})
	return result, err
}

func (o *RollbackOptions) check() error {
	if o.To.IsZero() {
		return apierror.BadRequest("to is required: an index, a time or an age")
	}
	if o.Key != nil {
		return apierror.CheckKey("key", o.Key)
	}
	return apierror.CheckPrefix("prefix", o.Prefix)
}

func (o *RollbackOptions) permission() permission.Permission {
	if o.Key != nil {
		return permission.OnNamed(acl.Keys, acl.Write).For(o.Key)
	}
	return permission.OnAll(acl.Keys, acl.Write).For(o.Prefix)
}

// rolledBack returns the result of a rollback or an undo.
func (r *report) rolledBack(from, to uint64) wire.RolledBack {
	return wire.RolledBack{
		From: from, To: to, Written: r.changes(),
		Restored: r.created, Reverted: r.updated, Deleted: r.deleted, Unchanged: r.unchanged, Withheld: r.withheld,
		Skipped: r.skipped.count, SkippedKeys: r.skipped.names,
		Conflicts: r.conflicts, ConflictKeys: r.namedConflicts.list, Keys: r.named.list,
	}
}

// rollBackPrefix is rollBackKey for all keys with a prefix.
func (p *planner) rollBackPrefix(prefix []byte, to request.View) (err error) {
	both := span{earlier: to, later: p.commit.from, prefix: prefix}
	p.report.unchanged, err = both.countUntouched(p.ctx)
	if err != nil {
		return err
	}
	return both.each(p.ctx, nil, 0, func(change Difference) error { return p.revert(change, to) })
}

// rollBackKey adds the write that returns a key to an earlier state, or counts why it has none.
func (p *planner) rollBackKey(key []byte, to request.View) error {
	change, err := comparison{storedKeys{view: to}, storedKeys{view: p.commit.from}}.read(key)
	if err != nil {
		return err
	}
	return p.revert(change, to)
}

// revert is rollBackKey for a key whose change since the state to has been read.
func (p *planner) revert(change Difference, to request.View) error {
	d := change.reversed()
	if (d.Before == nil && d.After == nil) || !p.needsWrite(d) {
		return nil
	}
	ttl, lasts, err := p.remainingTTL(d, to)
	if err != nil || !lasts {
		return err
	}
	return p.add(d, ttl)
}

// remainingTTL returns the TTL for writing d.After, a record of v, again; 0 = none. It counts the
// key as skipped instead if the record has expired, or was to end with its session.
func (p *planner) remainingTTL(d Difference, v request.View) (ttl time.Duration, lasts bool, err error) {
	ephemeral, err := isEphemeral(v, d.After)
	if err != nil {
		return 0, false, err
	}
	deadline := d.After.GetDeadline()
	left := time.Duration(deadline - p.node.ClusterTime())
	switch {
	case ephemeral || (deadline != 0 && left <= 0):
		p.report.skipped.add(d.Key)
		return 0, false, nil
	case deadline == 0:
		return 0, true, nil
	}
	return min(max(left, command.MinTTL), command.MaxTTL), true, nil
}

// isEphemeral reports whether a record of v was to end with its session. Without the session it
// would stay forever, so that is also assumed if the history no longer has the session.
func isEphemeral(v request.View, old *record.KV) (bool, error) {
	if old.GetSession() == "" {
		return false, nil
	}
	s, _, err := v.Session(old.Session)
	if errors.Is(err, registry.ErrSessionNotFound) || errors.Is(err, ErrCompacted) {
		return true, nil
	}
	return s.GetBehavior() == uint32(command.SessionCreate_DELETE), err
}
