package kv

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// LoadOptions say how the keys of an import are written.
type LoadOptions struct {
	// OnConflict applies to a key that exists.
	OnConflict wire.Conflict
	// From is the state that is compared. Later writes are conflicts, and are kept. If it is zero,
	// each key is compared when it arrives, and OnConflict also applies to a write in between.
	From wire.Point
	// Partial writes the other keys if some have changed after From.
	Partial bool
	// DryRun only counts the keys.
	DryRun bool
	// Brief lets a dry run leave out the keys that can neither fail nor be conflicts.
	// Reading the stored keys is most of its work.
	Brief bool
}

// Load is the rewrite for an import. It calls read once, which passes any number of keys in any
// order. The caller runs it in a job, for which w writes, and has required the permission to write
// all data. The result also describes what was written before an error.
//
// A conflict withholds all keys only if it is found before the first part is written. To find every
// conflict first, a client that can send the keys twice begins with a dry run.
func (k *KV) Load(
	job context.Context, c *request.Caller, w *request.ChunkWriter, o LoadOptions, read func(*Loader) error,
) (result wire.Imported, err error) {
	l := &Loader{LoadOptions: o}
	if o.From.IsZero() {
		l.from, err = w.View()
	} else {
		l.from, _, err = request.ReadUnfiltered(job, k.backend, c, request.ReadOptions{At: o.From}, nil)
	}
	if err != nil {
		return result, err
	}
	defer func() { l.from.Close() }()
	j := &rewriteJob{node: k.node, caller: c, ctx: job, writer: w, dryRun: o.DryRun, loads: true}
	defer j.report.close()
	first := l.from.Index()
	commit := commitOptions{from: l.from, target: first, follows: o.From.IsZero(), allOrNothing: !o.Partial}
	if commit.follows {
		commit.allOrNothing = o.OnConflict == wire.FailOnConflict
	}
	err = j.pass(commit, func(p *planner) error {
		l.plan = p
		l.suspects = l.findSuspects()
		return read(l)
	})
	if err == nil {
		err = l.checkAppeared()
	}
	return l.result(first), err
}

// Loader takes the keys of a Load. It must not be used after an error.
type Loader struct {
	LoadOptions
	plan *planner
	// from is the state with which the next key is compared.
	from request.View
	// added counts the keys, and existing those that Skip has left out.
	added, existing uint64
	updated         namedKeys
	// suspects, if not nil, has the only keys that are compared.
	suspects map[string]bool
}

// findSuspects returns the keys that can be conflicts of a brief dry run; nil if any may be.
func (l *Loader) findSuspects() map[string]bool {
	if !l.DryRun || !l.Brief || l.OnConflict == wire.FailOnConflict {
		return nil
	}
	changed := map[string]bool{}
	if l.From.IsZero() {
		return changed
	}
	newest, err := l.plan.newest()
	if err == nil && newest.Index() > l.from.Index() {
		err = span{earlier: l.from, later: newest}.each(l.plan.ctx, nil, command.MaxOps, func(d Difference) error {
			changed[string(d.Key)] = true
			if len(changed) == command.MaxOps {
				return ErrStop
			}
			return nil
		})
	}
	if err != nil || len(changed) == command.MaxOps {
		return nil // comparing all keys needs no history
	}
	return changed
}

// Add plans the write of a valid key, and copies what it needs. Unlike an apply, it writes locked
// keys, and every key with a TTL, which then starts again.
func (l *Loader) Add(key, value []byte, flags uint64, ttl time.Duration) error {
	if err := cmp.Or(l.checkAppeared(), l.follow()); err != nil {
		return err
	}
	if l.suspects != nil && !l.suspects[string(key)] {
		return nil
	}
	stored, err := request.OptionalKV(l.from, key)
	d := Difference{Key: key, Before: stored, After: &record.KV{Value: value, Flags: flags}}
	switch {
	case err != nil:
		return err
	case stored != nil && l.OnConflict == wire.Skip:
		l.existing++
		return nil
	case stored != nil && l.OnConflict == wire.FailOnConflict:
		return existsError(bytes.Clone(key))
	case ttl == 0 && Satisfies(stored, d.After):
		return l.addEqual(d)
	}
	d.Key, d.After.Value = bytes.Clone(key), bytes.Clone(value)
	if ttl != 0 {
		d.After.Deadline = 1 // an earlier attempt has written the key, whatever deadline it got
	}
	if stored != nil && len(l.updated.list) < wire.MaxLeftKeys {
		l.updated.add(l.from, d.Key, wire.KeyChange{Kind: wire.KeyUpdated}, versionOf(stored))
	}
	w := plannedWrite{op: opOf(d, ttl)}
	if !l.From.IsZero() {
		w.from = l.from
	} else if l.OnConflict == wire.Overwrite {
		w.op.Cas = nil
	}
	return l.plan.addWrite(d, w)
}

// follow moves on to the newest state after some keys, unless From fixes it. A stream can last for
// days, and an open view keeps all later versions in the engine.
func (l *Loader) follow() error {
	l.added++
	if !l.From.IsZero() || l.added%command.MaxOps != 0 {
		return nil
	}
	newest, err := l.plan.writer.View()
	if err != nil {
		return err
	}
	l.from.Close()
	l.from, l.plan.commit.from = newest, newest
	return nil
}

// addEqual counts a key that needs no write. If it has changed since From, it is a conflict, as in
// planner.findLateChanges.
func (l *Loader) addEqual(d Difference) error {
	r := &l.plan.report
	if !l.From.IsZero() {
		newest, err := l.plan.newest()
		if err != nil {
			return err
		}
		now, err := request.OptionalKV(newest, d.Key)
		if err != nil {
			return err
		}
		if !Satisfies(now, d.After) {
			since := Difference{Key: bytes.Clone(d.Key), Before: d.Before, After: now}
			return r.addConflict(l.plan.ctx, newest, since, "")
		}
	}
	r.unchanged++
	return nil
}

// checkAppeared fails for a key that another client has created between its read and its write.
func (l *Loader) checkAppeared() error {
	appeared := l.plan.report.namedConflicts.list
	if !l.From.IsZero() || l.OnConflict != wire.FailOnConflict || len(appeared) == 0 {
		return nil
	}
	key, _ := appeared[0].DecodeKey() // this node has encoded it
	return existsError(key)
}

func existsError(key []byte) error {
	e := apierror.New("exists", "key %q exists already, and on_conflict=fail", apierror.ClipName(key))
	e.Key = key
	return e
}

func (l *Loader) result(from uint64) wire.Imported {
	r := &l.plan.report
	out := wire.Imported{ImportResult: wire.ImportResult{
		From: from, Written: r.changes(), Skipped: l.existing,
		Created: r.created, Updated: r.updated, Unchanged: r.unchanged, Withheld: r.withheld,
	}}
	if r.withheld == 0 {
		out.Keys, out.UpdatedKeys = r.written()+r.unchanged, l.updated.list
	}
	if !l.From.IsZero() {
		out.Conflicts, out.ConflictKeys = r.conflicts, r.namedConflicts.list
	} else if l.OnConflict == wire.Skip {
		out.Skipped += r.conflicts
	}
	return out
}
