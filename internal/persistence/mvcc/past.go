package mvcc

import (
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// This file reads earlier states. Badger has every state from the GC watermark on, which is usually
// at most some minutes old. A view of such an index reads Badger's versions directly.
//
// Older states come from the history: a log of changes in separate files, in which each change has
// the record before and after it. A view of an old index reads Badger at a recent index, its base,
// and corrects the keys that have changed in between. Take a view of index 500 with the base 900:
//
//   - A key with version 300 at the base has not changed since, so the view returns that record.
//   - A key has version 800, or is absent. The view finds the key's first change after 500, say at
//     620, and returns the record that this change replaced. If the change created the key, or if
//     an absent key has no change, the key did not exist at 500.
//
// A scan merges both sources in key order. The history knows which changes it has removed, so a
// read that needs one fails with a CompactedError instead of returning a wrong record.
//
// Reading the past changes nothing. An undo reads the old values through such a view, and proposes
// them as a new transaction.

// ViewAt opens the state at index. The error is a CompactedError if the history of the keys does
// not reach back so far, and a FutureIndexError if the index is not published yet.
//
// A view that uses the history has two limits. It lacks internal records without a history, such as
// leases, if they have changed since. And each of its reads can fail with a CompactedError, because
// the history removes the changes of busy keys early, even while the view is open.
func (db *DB) ViewAt(index uint64) (*View, error) { return db.viewAt(index, false) }

// RegistryAt is ViewAt for reads of the registry, which need only its own history. The index must
// not come from IndexAt, whose result may be too low for the registry.
func (db *DB) RegistryAt(index uint64) (*View, error) { return db.viewAt(index, true) }

func (db *DB) viewAt(index uint64, registryOnly bool) (*View, error) {
	newest, err := db.View()
	if err != nil {
		return nil, err
	}
	defer newest.Close()
	if index < db.history.Start() && index < newest.index {
		return nil, &CompactedError{Oldest: newest.past().Oldest()}
	}
	newest.registryOnly = registryOnly
	return newest.at(index)
}

// at opens another state of the same engine directory.
func (v *View) at(index uint64) (*View, error) {
	if v.engine == nil {
		return nil, ErrClosed
	}
	base, err := v.pinBase(index)
	if err != nil {
		return nil, err
	}
	v.engine.Retain()
	other := &View{db: v.db, engine: v.engine, index: index, disk: v.engine.Read(base), registryOnly: v.registryOnly}
	if err := other.past().Check(); err != nil {
		other.Close()
		return nil, err
	}
	return other, nil
}

// pinBase chooses the base for a view of index, and keeps the watermark from passing it. The base
// is index itself if Badger has that state. Otherwise it is the newest index that the history has
// recorded, so that no change up to the base is still waiting to be written.
func (v *View) pinBase(index uint64) (uint64, error) {
	h := v.db.history
	dropped := h.LastDrop()
	if h.Start() <= index && index < dropped && dropped <= v.engine.Published() {
		// An operator has dropped the history of a prefix after index. Badger may still have these
		// versions, so the view must read through the history, which hides them.
		if err := h.Wait(context.Background(), dropped); err != nil {
			return 0, err
		}
		return v.engine.PinNear(h.Recorded), nil
	}
	err := v.engine.pinAt(index)
	if errors.Is(err, ErrCompacted) {
		return v.engine.PinNear(h.Recorded), nil
	}
	return index, err
}

// isPast reports whether the view is older than its base, and so needs the history.
func (v *View) isPast() bool { return v.index < v.disk.Index() }

func (v *View) past() history.Reader {
	r := v.db.history.Reader(historyState{v})
	r.RegistryOnly = v.registryOnly
	return r
}

// scanPast scans the base, and substitutes the old records of the keys that have changed since the
// view's index.
func (v *View) scanPast(prefix, start []byte, values bool, fn history.ScanFunc) error {
	merge, err := v.past().Merge(prefix, start)
	if err != nil {
		return err
	}
	err = v.disk.Scan(prefix, start, values, func(key, value []byte, version uint64) error {
		return merge.Visit(key, value, version, fn)
	})
	if err != nil {
		return err
	}
	return merge.Finish(fn)
}

// DeletedAt returns the index at which a user's key was deleted; 0 if it exists, or if the history
// has no deletion. It waits until the history has recorded the view's index.
func (v *View) DeletedAt(ctx context.Context, key []byte) (index uint64, err error) {
	if v.engine == nil {
		return 0, ErrClosed
	}
	return v.past().DeletedAt(ctx, key)
}

// Changed visits the users' keys that the view's entry has changed; see [history.Reader.Changed].
func (v *View) Changed(ctx context.Context, o history.EntryOptions, fn func(history.KeyChange) error) error {
	if v.engine == nil {
		return ErrClosed
	}
	return v.past().Changed(ctx, o, fn)
}

// Parts returns the entries of the change that has an index; see [history.Reader.Parts].
func (v *View) Parts(ctx context.Context, index uint64) (history.Parts, error) {
	if v.engine == nil {
		return history.Parts{}, ErrClosed
	}
	return v.past().Parts(ctx, index)
}

// Log visits the newest changes of users' keys up to the view's index; see [history.Reader.Log].
func (v *View) Log(
	ctx context.Context, o history.LogOptions, visit func(history.LogEntry) bool,
) (history.LogResult, error) {
	if v.engine == nil {
		return history.LogResult{}, ErrClosed
	}
	return v.past().Log(ctx, o, visit)
}

// Annotation returns the time, author and message of an index; see [history.Reader.Annotation].
func (v *View) Annotation(index uint64) (*record.Annotation, error) {
	return v.past().Annotation(index)
}

// IndexAt returns the index of a time; see [history.Reader.IndexAt].
func (v *View) IndexAt(t time.Time) (uint64, error) { return v.past().IndexAt(t) }

// ChangedSince reports whether a stored key with a prefix has changed after an index. With exact,
// the prefix is the whole key. Deletions count. The error is a CompactedError if the history does
// not reach back to the index. An exact key that exists needs no history: its version is enough.
func (db *DB) ChangedSince(ctx context.Context, prefix []byte, exact bool, after uint64) (changed bool, err error) {
	defer db.metrics.time(opChanges)(&err)
	v, err := db.View()
	if err != nil {
		return false, err
	}
	defer v.Close()
	if exact {
		state, _, err := v.read(prefix)
		if err != nil || state.found {
			return state.since > after, err
		}
	}
	return db.history.Backlog(prefix, exact).Any(ctx, after, v.index)
}
