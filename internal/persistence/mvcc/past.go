package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Badger has no states below the floor. A view of such an index reads Badger at a recent index, its
// base, and undoes the changes in between. Package changelog has an example.

// ViewAt opens the state at index. The error is a CompactedError if the history of the keys does
// not reach back so far, and a FutureIndexError if the index is not published yet.
//
// Below the floor the view lacks the records that have changed since and have no history, such as
// leases. It does not keep the history either, so each of its reads can fail with a CompactedError.
func (db *DB) ViewAt(index uint64) (*View, error) {
	newest, err := db.View()
	if err != nil {
		return nil, err
	}
	defer newest.Close()
	if index < db.history.start.Load() && index < newest.index {
		return nil, &CompactedError{Oldest: newest.oldest()}
	}
	return newest.at(index)
}

// at opens another state of the same engine directory.
func (v *View) at(index uint64) (*View, error) {
	if v.engine == nil {
		return nil, ErrClosed
	}
	base := index
	err := v.engine.pinAt(index)
	if errors.Is(err, ErrCompacted) {
		base = v.engine.pinNear(v.db.recorder.position)
	} else if err != nil {
		return nil, err
	}
	v.engine.retain()
	other := &View{db: v.db, engine: v.engine, index: index, base: base}
	if _, err := v.db.history.keys.between(index, base); err != nil {
		other.Close()
		return nil, v.db.asCompacted(&v.db.history.keys, err)
	}
	return other, nil
}

func (v *View) isPast() bool { return v.index < v.base }

// oldest returns the index after which the history has all changes of keys up to the view's.
func (v *View) oldest() uint64 { return min(v.db.oldest(&v.db.history.keys, v.base), v.index) }

// sinceOldest calls read with the start of the history, and again if that has moved meanwhile.
// Otherwise a search of the whole history would fail whenever a segment expires.
func (v *View) sinceOldest(read func(oldest uint64) error) error {
	for {
		oldest := v.oldest()
		err := v.db.asCompacted(&v.db.history.keys, read(oldest))
		if !errors.Is(err, ErrCompacted) || v.oldest() <= oldest {
			return err
		}
	}
}

// getPast reads a key that is absent at the base, or was written after the view's index.
func (v *View) getPast(key []byte) (record []byte, found bool, err error) {
	l := v.db.history.logOf(key)
	if l == nil {
		return nil, false, nil
	}
	later, err := l.between(v.index, v.base)
	if err != nil {
		return nil, false, v.db.asCompacted(l, err)
	}
	first, err := later.First(key)
	return bytes.Clone(first.Before), first.Before != nil, v.db.asCompacted(l, err)
}

// scanPast merges the records of the base that are old enough with those that later changes have
// replaced.
func (v *View) scanPast(prefix, start []byte, values bool, fn scanFunc) (err error) {
	l := v.db.history.logOf(prefix)
	var later changelog.Range
	if l != nil {
		defer func() { err = v.db.asCompacted(l, err) }()
		later, err = l.between(v.index, v.base)
		if err != nil {
			return err
		}
	}
	changed, err := later.Keys(prefixFilter(prefix, start))
	if err != nil {
		return err
	}
	err = v.scanBase(prefix, start, values, func(key, value []byte, version uint64) error {
		if err := visitReplaced(changed, key, fn); err != nil {
			return err
		}
		if version > v.index {
			return nil // it is among the changed keys, so the next step visits its old record
		}
		if bytes.Equal(changed.Key(), key) { // it has changed only outside the range
			if err := changed.Next(); err != nil {
				return err
			}
		}
		return fn(key, value, version)
	})
	if err != nil {
		return err
	}
	return visitReplaced(changed, nil, fn)
}

// visitReplaced calls fn with the old records of the changed keys below end, or of all for nil.
func visitReplaced(changed *changelog.Keys, end []byte, fn scanFunc) error {
	for changed.Key() != nil && (end == nil || bytes.Compare(changed.Key(), end) < 0) {
		record, err := changed.Before()
		if err == nil && record != nil {
			err = fn(changed.Key(), record, modifyIndex(changed.Key(), record))
		}
		if err := cmp.Or(err, changed.Next()); err != nil {
			return err
		}
	}
	return nil
}

// modifyIndex returns the version of the record of a user's key; 0 for other records.
func modifyIndex(stored, record []byte) uint64 {
	if _, isKey := keys.UserKey(stored); !isKey {
		return 0
	}
	kv, _ := keys.DecodeKV(record) // the reader of the value gets the error
	return kv.GetModifyIndex()
}

// DeletedAt returns the index at which a user's key was deleted; 0 if it exists, or if the history
// has no deletion. It waits for the recorder.
func (v *View) DeletedAt(ctx context.Context, key []byte) (index uint64, err error) {
	if v.engine == nil {
		return 0, ErrClosed
	}
	if err := v.db.recorder.wait(ctx, v.index); err != nil {
		return 0, err
	}
	err = v.sinceOldest(func(oldest uint64) error {
		earlier, err := v.db.history.keys.between(oldest, v.index)
		if err != nil {
			return err
		}
		last, err := earlier.Last(keys.KVKey(key))
		if last.After == nil {
			index = last.Index
		}
		return err
	})
	return index, err
}
