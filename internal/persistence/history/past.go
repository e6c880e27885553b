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

// The engine has no states below its GC watermark. A State of such an index reads the engine at a
// recent index, its base, and undoes the changes in between. Package changelog has an example.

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
	// RegistryOnly promises that the caller reads only the registry, at an index that no time has
	// selected. Such reads do not need the log of the keys.
	RegistryOnly bool

	h           *History
	state       State
	index, base uint64
}

// Reader returns a Reader, which is valid while state is open.
func (h *History) Reader(state State) Reader {
	return Reader{h: h, state: state, index: state.Index(), base: state.Base()}
}

// Check returns a CompactedError if the state is older than all changes of keys in the history.
func (r Reader) Check() error {
	if !r.RegistryOnly && r.index < r.base && r.index < r.h.keys.Beginning(r.base) {
		return r.h.asCompacted(&r.h.keys, usersKeys, changelog.ErrMissing)
	}
	return nil
}

// Oldest returns the index after which the history has all changes of keys up to the state's.
func (r Reader) Oldest() uint64 { return min(r.h.oldest(&r.h.keys, usersKeys), r.index) }

// oldestQuiet is Oldest for the changes of rarely written keys.
func (r Reader) oldestQuiet() uint64 {
	return min(max(r.h.keys.OldestQuiet(r.h.Recorded()), r.h.Start()), r.index)
}

// first returns the index after which the history has any changes of keys up to the state's.
func (r Reader) first() uint64 {
	return min(max(r.h.keys.Beginning(r.h.Recorded()), r.h.Start()), r.index)
}

// maxAttempts is how often a search of the whole history begins.
const maxAttempts = 5

// retrying calls read with the start of the history, and again if it lacks changes. Otherwise a
// search of the whole history would fail whenever a segment expires or is thinned meanwhile.
func (r Reader) retrying(read func(first uint64) error) (err error) {
	for range maxAttempts {
		err = r.h.asCompacted(&r.h.keys, usersKeys, read(r.first()))
		if !errors.Is(err, ErrCompacted) {
			break
		}
	}
	return err
}

// Get reads a stored key that is absent at the base, or was written after the state's index.
func (r Reader) Get(key []byte) (record []byte, found bool, err error) {
	l := r.h.logOf(key)
	if l == nil {
		return nil, false, nil
	}
	if err := r.checkRegistry(l); err != nil {
		return nil, false, err
	}
	next, err := l.between(r.index, r.base).First(key)
	record = next.Before
	if errors.Is(err, changelog.ErrMissing) {
		record, err = r.prove(l, key)
	}
	return bytes.Clone(record), record != nil, r.h.asCompacted(l, changelog.Key(key), err)
}

// checkRegistry refuses to read the registry's log at an index after which annotations are missing.
// Thinning keeps only those of keys, so a time may have selected the wrong state of the registry.
func (r Reader) checkRegistry(l *namedLog) error {
	if l != &r.h.registry || r.RegistryOnly {
		return nil
	}
	oldest := r.h.keys.between(r.index, r.base).LastMissing(changelog.Key(keys.AnnotationKey()))
	if oldest == 0 {
		return nil
	}
	return &CompactedError{Oldest: max(oldest, r.h.oldest(l, changelog.Filter{}))}
}

// prove is Get for a key that may lack changes. It fails unless a remaining one proves the record.
func (r Reader) prove(l *namedLog, key []byte) ([]byte, error) {
	c, err := l.between(max(r.index, 1)-1, r.base).Remaining().First(key)
	if err == nil && c.Index == r.index && c.Omitted > 0 { // only the next change has the value
		c, err = l.between(r.index, r.base).Remaining().First(key)
	}
	switch {
	case err != nil || c.Index == 0:
		return nil, cmp.Or(err, changelog.ErrMissing)
	case c.Index == r.index:
		return c.After, nil
	case c.Index == r.index+1, c.Since > 0 && c.Since <= r.index:
		return c.Before, nil
	}
	c, err = l.between(r.index, c.Index).First(key) // the missing changes may all be later
	return c.Before, err
}

// ScanFunc gets a record. The slices are valid during the call.
type ScanFunc = func(key, value []byte, version uint64) error

// Merge turns a scan of the base into a scan of the state. It merges the records of the base that
// are old enough with those that later changes have replaced.
type Merge struct {
	h       *History
	log     *namedLog // nil for records without a history
	index   uint64
	filter  changelog.Filter
	changed *changelog.Keys
}

// Merge begins a scan of the stored keys with a prefix, from start on. The caller scans the same
// keys of the base, calls Visit for each, and then Finish.
func (r Reader) Merge(prefix, start []byte) (Merge, error) {
	l := r.h.logOf(prefix)
	if err := r.checkRegistry(l); err != nil {
		return Merge{}, err
	}
	var later changelog.Range
	if l != nil {
		later = l.between(r.index, r.base)
	}
	return r.h.newMerge(l, r.index, later, prefixFilter(prefix, start))
}

// newMerge returns a Merge for the state at an index, with the changes from there to the base.
func (h *History) newMerge(l *namedLog, index uint64, later changelog.Range, f changelog.Filter) (Merge, error) {
	changed, err := later.Keys(f)
	return Merge{h: h, log: l, index: index, filter: f, changed: changed}, h.asCompacted(l, f, err)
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
			return m.h.asCompacted(m.log, m.filter, err)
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
			return m.h.asCompacted(m.log, m.filter, err)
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

// DeletedAt returns the index of the last change of a user's key that the history has, if that is a
// deletion; otherwise 0. A later change can only be missing if it was busy, or if the key then
// lived for a short time. It waits for the recorder.
func (r Reader) DeletedAt(ctx context.Context, key []byte) (index uint64, err error) {
	if err := r.h.Wait(ctx, r.index); err != nil {
		return 0, err
	}
	stored := keys.KVKey(key)
	// Losses after the state do not matter, and no loss can hide a change after one at its index.
	oldest := min(r.h.keys.OldestQuiet(r.index), r.h.keys.Oldest(r.index, changelog.Key(stored)), max(r.index, 1)-1)
	last, err := r.h.keys.between(max(oldest, r.h.Start()), r.index).Remaining().Last(stored)
	if last.After != nil {
		return 0, err
	}
	return last.Index, err
}

// ChangedKeys calls fn, in order, for the stored keys of users that may have changed after since.
// before reads the record that the key's first such change has replaced; nil if there is none.
func (r Reader) ChangedKeys(
	ctx context.Context, since uint64, fn func(key []byte, before func() ([]byte, error)) error,
) (err error) {
	defer func() { err = r.h.asCompacted(&r.h.keys, usersKeys, err) }()
	if err := r.h.Wait(ctx, r.index); err != nil {
		return err
	}
	changed, err := r.h.keys.between(since, r.index).Keys(usersKeys)
	before := changed.Before
	for ; err == nil && changed.Key() != nil; err = changed.Next() {
		if err := fn(changed.Key(), before); err != nil {
			return err
		}
	}
	return err
}

// ErrCompacted means that the history lacks changes that a read needs. See CompactedError.
var ErrCompacted = errors.New("the history lacks changes after this index")

// CompactedError has the oldest index from which the requested keys can be read.
type CompactedError struct {
	Oldest uint64
	// OldestTime is the time of that index. Only Reader.IndexAt sets it, if it is known.
	OldestTime time.Time
	// Partial is set if Reader.Changed has found only some changes of an entry.
	Partial bool
}

func (e *CompactedError) Error() string {
	if e.Partial {
		return fmt.Sprintf("the history has only a part of this change, which a partial undo can revert: "+
			"it has all changes of these keys after index %d", e.Oldest)
	}
	return fmt.Sprintf("%v: the oldest index that works is %d", ErrCompacted, e.Oldest)
}

// Is makes errors.Is(err, ErrCompacted) hold.
func (e *CompactedError) Is(target error) bool { return target == ErrCompacted }

// asCompacted turns the error for missing changes of the keys in f into a CompactedError.
func (h *History) asCompacted(l *namedLog, f changelog.Filter, err error) error {
	if errors.Is(err, changelog.ErrMissing) {
		return &CompactedError{Oldest: h.oldest(l, f)}
	}
	return err
}
