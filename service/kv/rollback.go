package kv

import (
	"cmp"
	"context"
	"errors"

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
	// To is the state that the keys get. From is the state that is replaced; zero = the newest.
	// Writes after From are kept, so the indexes N-1 and N undo exactly the entry N.
	To, From wire.Point
	// Partial lets the undo of one entry write the other keys if some are conflicts, locked, or no
	// longer in the history.
	Partial bool
	// DryRun only counts the keys, including the conflicts so far.
	DryRun bool
	// Message says why the keys change. Each transaction carries it.
	Message string
}

// Rollback gives the keys with a prefix the values that they had in an earlier state. It runs as a
// job. The undo of one entry writes all keys or none, if they fit into one transaction. Otherwise a
// part may be written after an error. The call may be repeated with the same indexes. The error is
// compacted if the history does not reach back to To.
//
// The caller needs write permission for every key with the prefix. With hidden keys the result
// would be a state that never existed.
func (k *KV) Rollback(ctx context.Context, c *request.Caller, o RollbackOptions) (wire.RolledBack, error) {
	if err := cmp.Or(o.check(), request.Require(c, permission.OnAll(acl.Keys, acl.Write).For(o.Prefix))); err != nil {
		return wire.RolledBack{}, err
	}
	return k.runRollback(ctx, c, o, rollBack)
}

// rollbackFunc adds the writes that lead from the later state of a span to the earlier one.
type rollbackFunc func(w *rewriter, s span) error

// runRollback opens the two states, and applies the writes of add.
func (k *KV) runRollback(ctx context.Context, c *request.Caller, o RollbackOptions, add rollbackFunc) (result wire.RolledBack, err error) {
	err = k.rewrite(ctx, c, o.Prefix, o.DryRun, func(w *rewriter) error {
		to, from, err := k.openPair(ctx, c, request.ReadOptions{}, o.To, o.From)
		if err != nil {
			return err
		}
		defer to.Close()
		defer from.Close()
		if to.Index() > from.Index() {
			return apierror.BadRequest("cannot roll back from index %d to the later index %d", from.Index(), to.Index())
		}
		w.from = from
		w.message = o.Message
		w.allOrNothing = !o.Partial && from.Index() == to.Index()+1
		w.target = to.Index()
		if err := add(w, span{earlier: to, later: from, prefix: o.Prefix, partial: o.Partial}); err != nil {
			return err
		}
		if err := w.flush(); err != nil {
			return err
		}
		result = wire.RolledBack{
			From: from.Index(), To: to.Index(), FirstIndex: w.first, LastIndex: w.last,
			Restored: w.created, Reverted: w.updated, Deleted: w.deleted, Unchanged: w.unchanged, Withheld: w.withheld,
			Skipped: w.skipped.count, SkippedKeys: w.skipped.names,
			Conflicts: w.conflicts.count, ConflictKeys: w.conflicts.names,
		}
		return nil
	})
	return result, err
}

func (o *RollbackOptions) check() error {
	if o.To.IsZero() {
		return apierror.BadRequest("to is required: an index, a time or an age")
	}
	return cmp.Or(apierror.CheckPrefix("prefix", o.Prefix), command.CheckMessage(o.Message))
}

// rollBack is the rollbackFunc for all keys with the prefix.
func rollBack(w *rewriter, s span) error {
	return s.each(w.job, nil, func(key []byte, untouched bool) error {
		if untouched {
			w.unchanged++
			return nil
		}
		return rollBackKey(w, key, s.later, s.earlier)
	})
}

// rollBackKey adds the write for one key, or counts why it has none.
func rollBackKey(w *rewriter, key []byte, from, to request.View) error {
	d, err := comparison{storedKeys{view: from}, storedKeys{view: to}}.read(key)
	if err != nil || !w.needsWrite(d) {
		return err
	}
	ephemeral, err := isEphemeral(to, d.After)
	if err != nil {
		return err
	}
	deadline := d.After.GetDeadline()
	if ephemeral || (deadline != 0 && deadline <= w.node.ClusterTime()) {
		w.skipped.add(key)
		return nil
	}
	return w.add(d)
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
