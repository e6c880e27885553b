package kv

import (
	"bytes"
	"context"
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
// result names the key as a conflict. The other keys are then written only with Partial. Later
// writes that cancel each other are no conflict; see ChangedBack. On request, merge.go reverts only
// the lines of the change in a text. A large change has several entries, its parts, and the undo
// treats each in this way.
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
	// Index is the index of the change, or of any of its parts.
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
// Without o.Partial, a conflict or a locked key prevents all writes. After an error a large undo
// may be unfinished, and the same call completes it.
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
		change, err := k.openChange(ctx, c, atChange, func() (request.View, error) { return j.writer.View() })
		if err != nil {
			return err
		}
		defer change.close()
		var now request.View
		if o.Merge != nil {
			atMerge := request.ReadOptions{At: wire.Point{Index: o.Merge.At}}
			now, _, err = request.ReadUnfiltered(ctx, k.backend, c, atMerge, nil)
			if err != nil {
				return err
			}
			defer now.Close()
		}
		var u undoer
		commit := commitOptions{
			from:         change.requested,
			target:       change.Name - 1,
			undoes:       change.Name,
			allOrNothing: !o.Partial,
		}
		err = j.plan(commit, func(p *planner) error {
			u = undoer{UndoOptions: o, plan: p, change: change, revert: p.revert}
			if o.Merge != nil {
				u.revert = (&merger{MergeOptions: *o.Merge, keys: k, plan: p, now: now}).revert
			}
			if len(o.Keys) > 0 {
				return u.addNamedKeys()
			}
			return u.addAllKeys()
		})
		r := &j.report
		result = r.rolledBack(change.last(), commit.target)
		result.Incomplete, result.Unfinished = u.incomplete, change.Unfinished
		// The undo is a repetition if an earlier attempt has written all of its keys.
		result.Repeated = r.earlier > 0 && r.earlier == r.written()
		if o.Merge != nil {
			result.MergeAt, result.Unparsable = now.Index(), r.unparsable
		}
		return err
	})
	if err != nil {
		return wire.RolledBack{}, k.ExplainMissingChange(ctx, c, o.Index, err)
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

// undoer is the state of one pass of an Undo.
type undoer struct {
	UndoOptions
	plan   *planner
	change *storedChange
	// revert plans the write that reverts the change of one key, if it needs one.
	revert func(change Difference, before request.View) error
	// incomplete is set if the undo omits keys that are hidden or lost.
	incomplete bool
}

// revertIn is revert for the change of a key in one part.
func (u *undoer) revertIn(p part, change Difference) error {
	u.plan.commit.from = p.after
	return u.revert(change, p.before)
}

// addNamedKeys adds the writes that revert u.Keys. It checks all names first, so that a typo
// changes nothing.
func (u *undoer) addNamedKeys() error {
	names := slices.SortedFunc(slices.Values(u.Keys), bytes.Compare)
	names = slices.CompactFunc(names, bytes.Equal)
	for _, key := range names {
		if err := u.plan.mayWrite(key); err != nil {
			return err
		}
	}
	parts, err := u.change.partsOf(u.plan.ctx, names)
	if err != nil {
		return err
	}
	for i, key := range names {
		if parts[i].after == nil {
			return apierror.New("not_found",
				"index %d has not changed the key %.200q: an undo takes one index, and the full names of its keys",
				u.Index, key)
		}
	}
	for i, key := range names {
		change, err := parts[i].read(key) // keeping all values would take too much memory
		if err == nil {
			err = u.revertIn(parts[i], change)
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
	found, err := u.change.survey(u.plan.ctx, c)
	if err != nil {
		return err
	}
	if found.readable && !u.change.Large { // otherwise the error would reveal something about a hidden change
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
	return u.change.each(u.plan.ctx, found.lost != nil, func(p part, change history.KeyChange) error {
		key := change.Key
		if found.hidden && !allows(c, acl.Read, key) {
			return nil // a partial undo omits the hidden keys
		}
		if err := u.plan.mayWrite(key); err != nil { // the policies may have changed since the survey
			return err
		}
		return u.revertIn(p, differenceOf(change))
	})
}

// checkOneWrite returns an error unless the change is known to be a single write. POST /bulk can
// put several independent writes into one entry, and an undo of that index would revert them
// all. Only the entry's annotation tells: the caller may see just one key of it, while others are
// hidden or have left the history.
func (u *undoer) checkOneWrite() error {
	const advice = "name the keys that you want to revert"
	annotation, err := u.change.requested.Annotation(u.Index)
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

// NeedsPartialUndo reports whether the change that read selects has more keys than Log shows the
// caller, because they are hidden or have left the history. Hidden keys count only if the caller
// may write the shown ones, so the result does not reveal them to a reader. It reads this node's
// state.
func (k *KV) NeedsPartialUndo(ctx context.Context, c *request.Caller, read request.ReadOptions) (bool, error) {
	newest := func() (request.View, error) { return k.node.ViewAt(k.backend.Published()) }
	change, err := k.openChange(ctx, c, read, newest)
	if err != nil {
		return false, err
	}
	defer change.close()
	found, err := change.survey(ctx, c)
	mayUndo := found.readable && found.readOnly == nil
	return found.lost != nil || (found.hidden && mayUndo), err
}
