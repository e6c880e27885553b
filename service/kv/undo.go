package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// An undo is a new write that puts old values back. It removes nothing from the Raft log or the
// history, so watches see it, and it can itself be undone.
//
// Suppose that entry 500 changed the key pool from 10 to 2 last week. The user finds that index
// with `konsul kv log`. The engine has long discarded the old version, but the history has the
// record before and after each change (internal/persistence/history/recorder.go). Undo asks this
// node's history which keys entry 500 changed, and what they were before and after it. It then
// proposes an ordinary transaction through Raft: "set pool to 10 if its modify index is still 500".
// In the same way it deletes a key that the entry created, and restores one that it deleted. The
// transaction carries the values, so the other nodes need no history to apply it.
//
// The condition protects later writes. If pool has since become 5, the transaction fails, and the
// result names the key as a conflict. The other keys are then written only with Partial, or if the
// undo is too large for one transaction. Later writes that cancel each other are no conflict; see
// ChangedBack. On request, merge.go reverts only the lines of the change in a text.
//
// This file selects the keys and checks the permissions. rewrite.go describes how the transactions
// are built and proposed. For the caller, each key of the change is one of four kinds. Unless the
// caller names the keys, they decide what happens:
//
//	writable   the caller may read and write it   the undo tries to revert it
//	read-only  the caller may only read it        the undo fails, even with Partial
//	hidden     the caller may not read it         the undo fails; Partial omits the key
//	lost       the history no longer has it       the undo fails; Partial omits the key
//
// Suppose that entry 500 also changed secret, which the caller may not read. The undo is refused,
// so that nobody takes half an undo for a whole one. With Partial it reverts pool, and the result
// says that it is incomplete. If the caller names pool in Keys, only that key is examined.

// UndoOptions selects a change, or some of its keys.
type UndoOptions struct {
	// Index is the index of the log entry that made the change.
	Index uint64
	// Keys are exact names, all of which the change must have written; none = all its keys.
	// They are required if independent writes share the index.
	Keys [][]byte
	// Partial writes the other keys if some are conflicts, locked, hidden from the caller, or no
	// longer in the history.
	Partial bool
	// DryRun counts and names the keys, and writes nothing.
	DryRun bool
	// Merge, if not nil, merges texts that were edited again. They are conflicts otherwise.
	Merge *MergeOptions
}

// Undo gives the keys of one change the values that they had before it, and keeps all later writes.
// It skips an old value whose TTL has passed, or that was to end with its session. It runs as a job
// (see request.BeginJob), and may be repeated.
//
// Without o.Partial, a conflict or a locked key prevents all writes. That holds only if they fit
// into one transaction: a larger undo is not atomic, and may be partly written after an error.
//
// The caller needs write permission only for these keys. The error is not_found if the index has
// changed no key that the caller may read, and compacted if the history lacks the change.
func (k *KV) Undo(ctx context.Context, c *request.Caller, o UndoOptions) (result wire.RolledBack, err error) {
	if err := o.check(); err != nil {
		return result, err
	}
	if err := request.Require(c, permission.OnEach(acl.Write, acl.Keys)); err != nil {
		return result, err
	}
	err = k.rewrite(ctx, c, nil, o.DryRun, func(j *rewriteJob) error {
		atChange := request.ReadOptions{At: wire.Point{Index: o.Index}}
		after, _, err := request.ReadUnfiltered(ctx, k.backend, c, atChange, nil)
		if err != nil {
			return err
		}
		defer after.Close()
		before, err := k.node.ViewAt(o.Index - 1) // fails if a restore has replaced the data since
		if err != nil {
			return err
		}
		defer before.Close()
		plan := newPlanner(j, commitOptions{
			from:         after,
			target:       before.Index(),
			undoes:       o.Index,
			allOrNothing: !o.Partial,
		})
		u := undoer{UndoOptions: o, plan: plan, before: before, after: after}
		if o.Merge != nil {
			atMerge := request.ReadOptions{At: wire.Point{Index: o.Merge.At}}
			now, _, err := request.ReadUnfiltered(ctx, k.backend, c, atMerge, nil)
			if err != nil {
				return err
			}
			defer now.Close()
			u.merger = &merger{MergeOptions: *o.Merge, keys: k, plan: plan, before: before, after: after, now: now}
		}
		result, err = u.run()
		return err
	})
	if err != nil {
		return result, k.ExplainMissingChange(ctx, c, o.Index, err)
	}
	return result, nil
}

func (o *UndoOptions) check() error {
	if o.Index < 2 { // the first entry of a cluster is its configuration
		return apierror.BadRequest("index must be that of a change in the log")
	}
	if o.Merge != nil && o.Merge.At != 0 && o.Merge.At < o.Index {
		return apierror.BadRequest("cannot merge at index %d, which is before change %d: use the index from a dry run",
			o.Merge.At, o.Index)
	}
	for _, key := range o.Keys {
		if err := apierror.CheckKey("key", key); err != nil {
			return err
		}
	}
	return nil
}

// undoer is the state of one Undo. Its views are not filtered, because a key would seem deleted if
// a policy hid it between two reads.
type undoer struct {
	UndoOptions
	plan *planner
	// before and after are the states at Index-1 and at Index.
	before, after request.View
	// merger is nil without Merge.
	merger *merger
	// incomplete is set if the undo omits keys that are hidden or lost.
	incomplete bool
}

// run passes each key to the planner, and then lets it propose the last or only transaction.
func (u *undoer) run() (wire.RolledBack, error) {
	add := u.addAllKeys
	if len(u.Keys) > 0 {
		add = u.addNamedKeys
	}
	if err := add(); err != nil {
		return wire.RolledBack{}, err
	}
	result, err := u.plan.finishRollback()
	result.Incomplete = u.incomplete
	// The undo is a repetition if an earlier attempt has written all of its keys.
	result.Repeated = u.plan.report.earlier > 0 && u.plan.report.earlier == u.plan.report.written()
	if u.merger != nil {
		result.MergeAt = u.merger.now.Index()
		result.Unparsable = u.plan.report.unparsable
	}
	return result, err
}

// revert plans the write that reverts the change of one key, if it needs one.
func (u *undoer) revert(change Difference) error {
	if u.merger != nil {
		return u.merger.revert(change)
	}
	return u.plan.revert(change, u.before)
}

// addNamedKeys adds the writes that revert u.Keys. It checks all names first, so that a typo
// changes nothing.
func (u *undoer) addNamedKeys() error {
	names := slices.SortedFunc(slices.Values(u.Keys), bytes.Compare)
	names = slices.CompactFunc(names, bytes.Equal)
	states := comparison{storedKeys{view: u.before}, storedKeys{view: u.after}}
	for _, key := range names {
		if err := u.plan.mayWrite(key); err != nil {
			return err
		}
		d, err := states.read(key)
		if err != nil {
			return err
		}
		if d.Before.GetModifyIndex() == d.After.GetModifyIndex() {
			return apierror.New("not_found",
				"index %d has not changed the key %.200q: an undo takes one index, and the full names of its keys",
				u.Index, key)
		}
	}
	for _, key := range names {
		change, err := states.read(key) // keeping all values would take too much memory
		if err == nil {
			err = u.revert(change)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addAllKeys adds the writes that revert the whole change. It checks all permissions first, because
// a large undo writes its first transaction before it has seen the last key.
func (u *undoer) addAllKeys() error {
	c := u.plan.caller
	found, err := surveyChange(u.plan.ctx, c, u.after)
	if err != nil {
		return err
	}
	if found.readable { // otherwise the error would reveal something about a hidden change
		if err := u.checkOneWrite(); err != nil {
			return err
		}
	}
	switch {
	case found.lost != nil && (!u.Partial || !found.readable):
		return found.lost
	case !found.readable:
		return apierror.New("not_found",
			"index %d has changed no key that you may read: choose a change from the log", u.Index)
	case found.readOnly != nil:
		return u.plan.mayWrite(found.readOnly) // the refusal for that key
	case found.hidden && !u.Partial:
		refusal := permission.Refuse(c.Identity(), fmt.Sprint("keys: write for each key of index ", u.Index))
		refusal.Text += "; to undo only the keys that you may read, name them or allow a partial undo"
		return refusal
	}
	u.incomplete = found.isIncomplete()
	// Accept lost keys only if the survey has seen that some are lost. If the history loses the
	// first one now, the undo must fail, or its result would claim to be complete.
	options := history.EntryOptions{Partial: found.lost != nil}
	return u.after.Changed(u.plan.ctx, options, func(change history.KeyChange) error {
		key := change.Key
		if found.hidden && !allows(c, acl.Read, key) {
			return nil // a partial undo omits the hidden keys
		}
		if err := u.plan.mayWrite(key); err != nil { // the policies may have changed since the survey
			return err
		}
		return u.revert(differenceOf(change))
	})
}

// checkOneWrite returns an error unless the change is known to be a single write. POST /bulk can
// put several independent writes into one entry, and an undo of that index would revert them
// all. Only the entry's annotation tells: the caller may see just one key of it, while others are
// hidden or have left the history.
func (u *undoer) checkOneWrite() error {
	const advice = "name the keys that you want to revert"
	annotation, err := u.after.Annotation(u.Index)
	switch {
	case err != nil:
		return err
	case annotation == nil:
		return apierror.BadRequest("this node's history does not say whether independent writes share index %d: %s",
			u.Index, advice)
	case annotation.Independent:
		return apierror.BadRequest("independent writes share index %d, so it cannot be undone as a whole: %s",
			u.Index, advice)
	}
	return nil
}

// changeSurvey says which of the four kinds of keys a change has for one caller.
type changeSurvey struct {
	// readable is set if the caller may read at least one key, and hidden if it may not read one.
	readable, hidden bool
	// readOnly is a key that the caller may read but not write; nil if there is none.
	readOnly []byte
	// lost is a CompactedError if the history has only some of the keys.
	lost error
}

func (s changeSurvey) isIncomplete() bool { return s.hidden || s.lost != nil }

// surveyChange finds the kinds of keys in the change at the index of v, which must be unfiltered.
func surveyChange(ctx context.Context, c *request.Caller, v request.View) (s changeSurvey, err error) {
	writesAll := c.Allows(permission.OnAll(acl.Keys, acl.Write))
	visit := func(change history.KeyChange) error {
		key := change.Key
		if !allows(c, acl.Read, key) {
			s.hidden = true
			return nil
		}
		s.readable = true
		if writesAll {
			return ErrStop // no key can be hidden or read-only
		}
		if !allows(c, acl.Write, key) {
			s.readOnly = key
		}
		return nil
	}
	err = v.Changed(ctx, history.EntryOptions{}, visit)
	if compacted, ok := errors.AsType[*CompactedError](err); ok && compacted.Partial {
		// Some keys are lost. Examine those that remain.
		s.lost = err
		err = v.Changed(ctx, history.EntryOptions{Partial: true}, visit)
	}
	if errors.Is(err, ErrStop) {
		return s, nil
	}
	return s, err
}

func allows(c *request.Caller, level acl.Level, key []byte) bool {
	return c.Allows(permission.OnNamed(acl.Keys, level).For(key))
}

// NeedsPartialUndo reports whether the change that read selects has more keys than Log shows the
// caller, because they are hidden or have left the history. Hidden keys count only if the caller
// may write the shown ones, so the result does not reveal them to a reader.
func (k *KV) NeedsPartialUndo(ctx context.Context, c *request.Caller, read request.ReadOptions) (bool, error) {
	v, _, err := request.ReadUnfiltered(ctx, k.backend, c, read, nil)
	if err != nil {
		return false, err
	}
	defer v.Close()
	found, err := surveyChange(ctx, c, v)
	mayUndo := found.readable && found.readOnly == nil
	return found.lost != nil || (found.hidden && mayUndo), err
}
