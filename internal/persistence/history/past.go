package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The engine has no states below its floor. A State of such an index reads the engine at a recent
// index, its base, and undoes the changes in between. Package changelog has an example.

// State is an open state of the engine. One goroutine at a time may use it.
type State interface {
	// Index returns the index whose state this is.
	Index() uint64
	// Base returns the index at which the engine is read. It is at least Index.
	Base() uint64
	keys.Getter
	// KV reads a user's key that exists.
	KV(key []byte) (*record.KV, error)
	// Each yields the records with a stored prefix from start on, until yield returns false.
	// Without values a record may be nil.
	Each(prefix, start []byte, values bool, yield func(key, record []byte, version uint64) bool) error
	// At opens another state. The error is a CompactedError if it is older than the history.
	At(index uint64) (State, error)
	// Close releases the state.
	Close()
}

// Reader reads the history for one State. It does not keep the files, so each read can fail with a
// CompactedError.
type Reader struct {
	h           *History
	state       State
	index, base uint64
}

// Reader returns a Reader, which is valid while state is open.
func (h *History) Reader(state State) Reader {
	return Reader{h: h, state: state, index: state.Index(), base: state.Base()}
}

// Check returns a CompactedError unless the history has the changes of keys that lead from the
// state to its base.
func (r Reader) Check() error {
	_, err := r.h.keys.between(r.index, r.base)
	return r.h.asCompacted(&r.h.keys, err)
}

// Oldest returns the index after which the history has all changes of keys up to the state's.
func (r Reader) Oldest() uint64 { return min(r.h.oldest(&r.h.keys, r.base), r.index) }

// sinceOldest calls read with the start of the history, and again if that has moved meanwhile.
// Otherwise a search of the whole history would fail whenever a segment expires.
func (r Reader) sinceOldest(read func(oldest uint64) error) error {
	for {
		oldest := r.Oldest()
		err := r.h.asCompacted(&r.h.keys, read(oldest))
		if !errors.Is(err, ErrCompacted) || r.Oldest() <= oldest {
			return err
		}
	}
}

// Get reads a stored key that is absent at the base, or was written after the state's index.
func (r Reader) Get(key []byte) (record []byte, found bool, err error) {
	l := r.h.logOf(key)
	if l == nil {
		return nil, false, nil
	}
	later, err := l.between(r.index, r.base)
	if err != nil {
		return nil, false, r.h.asCompacted(l, err)
	}
	first, err := later.First(key)
	return bytes.Clone(first.Before), first.Before != nil, r.h.asCompacted(l, err)
}

// ScanFunc gets a record. The slices are valid during the call.
type ScanFunc = func(key, value []byte, version uint64) error

// Merge turns a scan of the base into a scan of the state. It merges the records of the base that
// are old enough with those that later changes have replaced.
type Merge struct {
	h       *History
	log     *namedLog // nil for records without a history
	index   uint64
	changed *changelog.Keys
}

// Merge begins a scan of the stored keys with a prefix, from start on. The caller scans the same
// keys of the base, calls Visit for each, and then Finish.
func (r Reader) Merge(prefix, start []byte) (m Merge, err error) {
	m = Merge{h: r.h, log: r.h.logOf(prefix), index: r.index}
	var later changelog.Range
	if m.log != nil {
		later, err = m.log.between(r.index, r.base)
	}
	if err == nil {
		m.changed, err = later.Keys(prefixFilter(prefix, start))
	}
	return m, r.h.asCompacted(m.log, err)
}

// Visit takes the next record of the base, and calls fn for the state's records up to it.
func (m Merge) Visit(key, value []byte, version uint64, fn ScanFunc) error {
	if err := m.visitReplaced(key, fn); err != nil {
		return err
	}
	if version > m.index {
		return nil // it is among the changed keys, so the next step visits its old record
	}
	if bytes.Equal(m.changed.Key(), key) { // it has changed only outside the range
		if err := m.changed.Next(); err != nil {
			return m.h.asCompacted(m.log, err)
		}
	}
	return fn(key, value, version)
}

// Finish calls fn for the remaining records of the state.
func (m Merge) Finish(fn ScanFunc) error { return m.visitReplaced(nil, fn) }

// visitReplaced calls fn with the old records of the changed keys below end, or of all for nil.
func (m Merge) visitReplaced(end []byte, fn ScanFunc) error {
	for m.changed.Key() != nil && (end == nil || bytes.Compare(m.changed.Key(), end) < 0) {
		record, err := m.changed.Before()
		if err == nil && record != nil {
			err = fn(m.changed.Key(), record, modifyIndex(m.changed.Key(), record))
		}
		if err := cmp.Or(err, m.changed.Next()); err != nil {
			return m.h.asCompacted(m.log, err)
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
func (r Reader) DeletedAt(ctx context.Context, key []byte) (index uint64, err error) {
	if err := r.h.Wait(ctx, r.index); err != nil {
		return 0, err
	}
	err = r.sinceOldest(func(oldest uint64) error {
		earlier, err := r.h.keys.between(oldest, r.index)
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

// ChangedKeys calls fn, in order, for the stored keys of users that may have changed after since.
// before reads the record that the key's first such change has replaced; nil if there is none.
func (r Reader) ChangedKeys(ctx context.Context, since uint64, fn func(key []byte, before func() ([]byte, error)) error) (err error) {
	defer func() { err = r.h.asCompacted(&r.h.keys, err) }()
	if err := r.h.Wait(ctx, r.index); err != nil {
		return err
	}
	changes, err := r.h.keys.between(since, r.index)
	if err != nil {
		return err
	}
	changed, err := changes.Keys(prefixFilter([]byte(keys.KVPrefix), nil))
	before := changed.Before
	for ; err == nil && changed.Key() != nil; err = changed.Next() {
		if err := fn(changed.Key(), before); err != nil {
			return err
		}
	}
	return err
}

// ErrCompacted means that the requested index is older than the history. See CompactedError.
var ErrCompacted = errors.New("index is older than the history")

// CompactedError has the oldest index that can still be read.
type CompactedError struct {
	Oldest uint64
	// OldestTime is the time of that index. Only Reader.IndexAt sets it, if it is known.
	OldestTime time.Time
}

func (e *CompactedError) Error() string {
	return fmt.Sprintf("%v: the oldest is %d", ErrCompacted, e.Oldest)
}

// Is makes errors.Is(err, ErrCompacted) hold.
func (e *CompactedError) Is(target error) bool { return target == ErrCompacted }

// asCompacted turns the error for missing changes of a log into a CompactedError.
func (h *History) asCompacted(l *namedLog, err error) error {
	if errors.Is(err, changelog.ErrMissing) {
		return &CompactedError{Oldest: h.oldest(l, h.Recorded())}
	}
	return err
}
