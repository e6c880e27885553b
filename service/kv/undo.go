package kv

import (
	"cmp"
	"context"
	"errors"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Undo is a Rollback of the changes that Log shows the caller for one index and a prefix. It needs
// write permission only for those keys, and changes nothing if that is missing for one of them.
// Keys that the caller may not read are neither changed nor counted. For partial and message, see
// RollbackOptions.
func (k *KV) Undo(
	ctx context.Context, c *request.Caller, prefix []byte, index uint64,
	partial bool, message string,
) (wire.RolledBack, error) {
	o := RollbackOptions{Prefix: prefix, To: wire.Point{Index: index - 1}, From: wire.Point{Index: index}, Partial: partial}
	o.Message = message
	if c.Allows(permission.OnAll(acl.Keys, acl.Write).For(prefix)) {
		return k.Rollback(ctx, c, o)
	}
	if err := cmp.Or(o.check(), request.Require(c, permission.OnEach(acl.Write, acl.Keys).For(prefix))); err != nil {
		return wire.RolledBack{}, err
	}
	return k.runRollback(ctx, c, o, undoVisible)
}

// HasLostKeys reports whether the history has only some of the changes of the index that read
// selects. Undo does not notice that if the lost keys are outside its prefix.
func (k *KV) HasLostKeys(ctx context.Context, c *request.Caller, read request.ReadOptions) (bool, error) {
	v, _, err := k.backend.Read(ctx, c, read)
	if err != nil {
		return false, err
	}
	defer v.Close()
	err = v.Changed(ctx, history.EntryOptions{}, func([]byte) error { return ErrStop })
	if compacted, ok := errors.AsType[*CompactedError](err); ok {
		return compacted.Partial, nil
	}
	if errors.Is(err, ErrStop) {
		return false, nil
	}
	return false, err
}

// undoVisible is rollBack for the keys that the caller may read. Only their names come from
// filtered views. Otherwise a key would seem deleted if a policy hid it between two reads.
func undoVisible(w *rewriter, s span) error {
	visible := s
	visible.earlier = request.ViewFor(w.job, w.c, s.earlier)
	visible.later = request.ViewFor(w.job, w.c, s.later)
	eachChanged := func(visit func(key []byte) error) error {
		return visible.each(w.job, nil, func(key []byte, untouched bool) error {
			if untouched || !w.c.Allows(permission.OnNamed(acl.Keys, acl.Read).For(key)) {
				return nil
			}
			return visit(key)
		})
	}
	if err := eachChanged(w.mayWrite); err != nil {
		return err
	}
	return eachChanged(func(key []byte) error { return rollBackKey(w, key, s.later, s.earlier) })
}
