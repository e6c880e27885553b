package mvcc

import (
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Badger has no states below the GC watermark. A view of such an index reads Badger at a recent
// index, its base, and package history undoes the changes in between.

// ViewAt opens the state at index. The error is a CompactedError if the history of the keys does
// not reach back so far, and a FutureIndexError if the index is not published yet.
//
// Below the watermark, or before the drop of a prefix, the view lacks the records that have changed
// since and have no history, such as leases. The history may lack the changes of some keys, or lose
// them later, so each of its reads can fail with a CompactedError.
func (db *DB) ViewAt(index uint64) (*View, error) {
	newest, err := db.View()
	if err != nil {
		return nil, err
	}
	defer newest.Close()
	if index < db.history.Start() && index < newest.index {
		return nil, &CompactedError{Oldest: newest.past().Oldest()}
	}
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
	other := &View{db: v.db, engine: v.engine, index: index, disk: v.engine.Read(base)}
	if err := other.past().Check(); err != nil {
		other.Close()
		return nil, err
	}
	return other, nil
}

// pinBase pins the index at which a view of the given index reads Badger.
func (v *View) pinBase(index uint64) (uint64, error) {
	h := v.db.history
	dropped := h.LastDrop()
	if h.Start() <= index && index < dropped && dropped <= v.engine.Published() {
		// Badger may still have the versions of a dropped prefix, but the history hides them.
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

func (v *View) isPast() bool { return v.index < v.disk.Index() }

func (v *View) past() history.Reader { return v.db.history.Reader(historyState{v}) }

// scanPast scans a state below the watermark.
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
// has no deletion. It waits for the recorder.
func (v *View) DeletedAt(ctx context.Context, key []byte) (index uint64, err error) {
	if v.engine == nil {
		return 0, ErrClosed
	}
	return v.past().DeletedAt(ctx, key)
}

// Changed visits the users' keys that the view's entry has changed; see [history.Reader.Changed].
func (v *View) Changed(ctx context.Context, o history.EntryOptions, fn func(key []byte) error) error {
	if v.engine == nil {
		return ErrClosed
	}
	return v.past().Changed(ctx, o, fn)
}

// Log visits the newest changes of users' keys up to the view's index; see [history.Reader.Log].
func (v *View) Log(ctx context.Context, o history.LogOptions, visit func(history.LogEntry) bool) (history.LogResult, error) {
	if v.engine == nil {
		return history.LogResult{}, ErrClosed
	}
	return v.past().Log(ctx, o, visit)
}

// Label returns the time, author and message of an index; see [history.Reader.Label].
func (v *View) Label(index uint64) (*record.Label, error) { return v.past().Label(index) }

// IndexAt returns the index of a time; see [history.Reader.IndexAt].
func (v *View) IndexAt(t time.Time) (uint64, error) { return v.past().IndexAt(t) }

// ChangedSince reports whether the keys of a history.Backlog have changed after an index.
// Deletions count. The error is a CompactedError if the history does not reach back to the index.
// An exact key that exists needs no history: its version is enough.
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
