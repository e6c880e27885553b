package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

const (
	// A scan skips the tables that have only older versions, so Log tries recent indexes first.
	// Its first scan covers logSpan indexes, the second logGrowth times as many, and the third all
	// others. More scans would not pay, because in the worst case each reads every table.
	logSpan   = 1024
	logGrowth = 64
	// maxLogRecords ends a page early, in bytes of the records that are read for time and author.
	maxLogRecords = 32 << 20
)

// LogPosition is a position in the order of a log: by falling index, then by rising key. Without a
// key it is the end of the index. The zero value is the start of the log.
type LogPosition struct {
	Index uint64
	// Key is a user's key.
	Key []byte
}

// LogOptions selects changes of users' keys.
type LogOptions struct {
	Prefix []byte
	// Since omits the changes up to this index.
	Since uint64
	// After starts the page after this position.
	After LogPosition
	// Limit is the most changes on the page. It must be positive.
	Limit int
	// PerIndex is the most changes of one index on the page; 0 = no limit.
	PerIndex int
	// SkipRoutine omits the changes for which keys.IsRoutine holds.
	SkipRoutine bool
	// Allowed, if not nil, hides keys. For a hidden key it also returns the next key that may be
	// allowed; nil if there is none.
	Allowed func(key []byte) (ok bool, next []byte)
}

// LogEntry is one change of a user's key.
type LogEntry struct {
	LogPosition
	Created, Deleted bool
	// Time and Author are as in record.KV.
	Time   int64
	Author string
	// Message is as in record.Label; empty before the history.
	Message string
	// Omitted counts the changes of the same index after this one that PerIndex has left out.
	Omitted int
	// LastOmitted is the highest key of those changes.
	LastOmitted []byte
}

// LogPage is the result of View.Log.
type LogPage struct {
	Entries []LogEntry
	// Following is the first entry after the page; nil if there is none. Its Omitted is not set.
	Following *LogEntry
	// Floor is the index after which no change is missing. FloorTime is its time in microseconds
	// since 1970; 0 = unknown.
	Floor     uint64
	FloorTime int64
}

// Log returns the newest changes of users' keys up to the view's index. Up to the floor it has only
// the last write of each key that existed at the floor. It waits for a slot for scans of the
// history, and may read all keys with the prefix, so ctx should have a deadline and a fair.Owner.
// See "The log of changes" in DESIGN.md.
func (v *View) Log(ctx context.Context, o LogOptions) (page LogPage, err error) {
	if v.engine == nil {
		return page, ErrClosed
	}
	defer v.db.metrics.time(opChanges)(&err)
	leave, err := v.db.enterHistory(ctx, v.db.logScans)
	if err != nil {
		return page, err
	}
	defer leave()
	s := logScan{LogOptions: o, view: v, floor: v.engine.pinFloor(), counts: map[uint64]indexCount{}}
	defer v.engine.unpin(s.floor)
	if err := s.find(ctx); err != nil {
		return page, err
	}
	return s.page(ctx)
}

// logScan is the state of one View.Log.
type logScan struct {
	LogOptions
	view  *View
	floor uint64
	// The current scan takes the changes above low and up to high. low rises when the page is full.
	low, high uint64
	// found has the candidates for the page and for the entry that follows it.
	found []LogEntry
	// counts has the number of changes of each index in found, if PerIndex is set.
	counts map[uint64]indexCount
}

// indexCount has the number of changes of an index, and the last key that PerIndex has left out.
type indexCount struct {
	changes     int
	lastOmitted []byte
}

// find scans ranges of indexes, the newest first, until the page is full.
func (s *logScan) find(ctx context.Context) error {
	high := s.view.index
	if index := s.After.Index; index > 0 && index <= high {
		high = index - 1
		if len(s.After.Key) > 0 {
			// The rest of the index has its own scan, which can start at the key and end early.
			if err := s.scan(ctx, index-1, index, append(keys.KVKey(s.After.Key), 0)); err != nil {
				return err
			}
		}
	}
	// A scan also passes all versions above high, so a shorter span would save little.
	first := max(logSpan, s.view.engine.published.Load()-high)
	for _, span := range []uint64{first, first * logGrowth, math.MaxUint64} {
		low := back(high, span)
		if err := s.scan(ctx, low, high, nil); err != nil {
			return err
		}
		high = low
	}
	return nil
}

// scan adds the changes above low and up to high, from a stored key on, unless the page is full.
func (s *logScan) scan(ctx context.Context, low, high uint64, from []byte) error {
	s.low, s.high = max(low, s.Since), high
	if s.low >= s.high || len(s.found) > s.Limit {
		return nil
	}
	eng := s.view.engine
	prefix := keys.KVKey(s.Prefix)
	ranges := eng.ranges.Load() // load before opening the iterator; sweep.go says why
	o := badger.IteratorOptions{Prefix: prefix, AllVersions: true}
	// The keys that a range tombstone has deleted can have any age.
	if !ranges.touches(prefix, s.low, s.high) {
		ranges = nil
		o.SinceTs = s.low
	}
	// A read below the floor would find garbage that Badger has not dropped yet.
	txn := eng.bdb.NewTransactionAt(max(high, s.floor), false)
	defer txn.Discard()
	it := eng.iterate(txn, o)
	defer it.Close()
	defer s.trim()

	var stored []byte
	it.Seek([]byte(max(string(prefix), string(from))))
	for n := 0; it.Valid() && s.low < s.high; n++ {
		if n%scanCheckEvery == 0 {
			if err := s.view.db.interrupted(ctx); err != nil {
				return err
			}
		}
		stored = it.Item().KeyCopy(stored)
		ok, next := s.allowed(stored)
		switch {
		case ok:
			s.addVersions(it, stored, ranges)
			skipKey(it, stored)
		case next != nil:
			it.Seek(keys.KVKey(next))
		default:
			return it.Err()
		}
	}
	return it.Err()
}

func (s *logScan) allowed(stored []byte) (ok bool, next []byte) {
	if s.Allowed == nil {
		return true, nil
	}
	return s.Allowed(stored[len(keys.KVPrefix):])
}

// addVersions adds the changes of the key at the cursor, until its versions are too old.
func (s *logScan) addVersions(it *cursor, stored []byte, ranges *ranges) {
	end := s.high // the last index before the key's next version
	for ; atKey(it, stored); it.Next() {
		version, deleted := it.Item().Version(), it.Item().IsDeletedOrExpired()
		if !deleted && ranges.hides(stored, version, end) {
			s.add(ranges.hiddenFrom(stored, version, end), stored, true)
		}
		// Badger may drop a tombstone at or below the floor at any time.
		if !deleted || version > s.floor {
			s.add(version, stored, deleted)
		}
		if version <= max(s.low, s.floor) {
			return
		}
		end = version - 1
	}
}

func atKey(it *cursor, stored []byte) bool { return it.Valid() && bytes.Equal(it.Item().Key(), stored) }

// skipKey moves a cursor past the remaining versions of a key.
func skipKey(it *cursor, stored []byte) {
	for n := 0; atKey(it, stored); n++ {
		if n == manyVersions {
			it.Seek(append(slices.Clip(stored), 0))
			return
		}
		it.Next()
	}
}

// add makes a change a candidate, if it is in the range of the scan.
func (s *logScan) add(index uint64, stored []byte, deleted bool) {
	if index <= s.low || index > s.high || (s.SkipRoutine && s.isRoutine(index, stored, deleted)) {
		return
	}
	if s.PerIndex > 0 {
		count := s.counts[index]
		count.changes++
		omit := count.changes > s.PerIndex
		if omit {
			count.lastOmitted = append(count.lastOmitted[:0], stored[len(keys.KVPrefix):]...)
		}
		s.counts[index] = count
		if omit {
			return
		}
	}
	key := bytes.Clone(stored[len(keys.KVPrefix):])
	s.found = append(s.found, LogEntry{LogPosition: LogPosition{index, key}, Deleted: deleted})
	if len(s.found) > 2*s.Limit {
		s.trim()
	}
}

// isRoutine is keys.IsRoutine for a change. A change that cannot be read stays in the log.
func (s *logScan) isRoutine(index uint64, stored []byte, deleted bool) bool {
	var after []byte
	if !deleted {
		after, _ = s.view.valueAt(stored, index)
		kv, err := keys.ReadKV(after)
		if err != nil || kv.CreateIndex == index || index <= s.floor {
			return err == nil && keys.IsRoutine(nil, after)
		}
	}
	txn := s.view.engine.bdb.NewTransactionAt(index-1, false)
	defer txn.Discard()
	before, err := s.view.engine.read(txn, stored)
	return err == nil && keys.IsRoutine(before.Value, after)
}

// trim sorts the candidates, and keeps one more than the page needs.
func (s *logScan) trim() {
	slices.SortFunc(s.found, func(a, b LogEntry) int {
		if a.Index != b.Index {
			return cmp.Compare(b.Index, a.Index)
		}
		return bytes.Compare(a.Key, b.Key)
	})
	if len(s.found) <= s.Limit {
		return
	}
	s.found = slices.Delete(s.found, s.Limit+1, len(s.found))
	// Keys are scanned in rising order, so only a higher index can displace the last candidate.
	s.low = s.found[s.Limit].Index
	maps.DeleteFunc(s.counts, func(index uint64, _ indexCount) bool { return index < s.low })
}

// page completes the entries that were found.
func (s *logScan) page(ctx context.Context) (LogPage, error) {
	label, err := s.view.engine.labelAt(s.floor)
	if err != nil {
		return LogPage{}, err
	}
	page := LogPage{Entries: s.found, Floor: s.floor, FloorTime: label.GetTime()}
	read := 0
	for i := range s.found {
		if err := s.view.db.interrupted(ctx); err != nil {
			return LogPage{}, err
		}
		e := &s.found[i]
		size, err := s.describe(e)
		if err != nil {
			return LogPage{}, err
		}
		if i == s.Limit || read > maxLogRecords {
			page.Entries, page.Following = s.found[:i], e
			break
		}
		read += size
		lastOfIndex := i+1 == len(s.found) || s.found[i+1].Index != e.Index
		if lastOfIndex {
			e.Omitted = max(0, s.counts[e.Index].changes-s.PerIndex)
			e.LastOmitted = s.counts[e.Index].lastOmitted
		}
	}
	return page, nil
}

// describe sets the time and the author of an entry. It returns the size of its record in bytes.
func (s *logScan) describe(e *LogEntry) (size int, err error) {
	if e.Index >= s.floor {
		label, err := s.view.engine.labelAt(e.Index)
		if err != nil {
			return 0, err
		}
		e.Message = label.GetMessage()
	}
	if e.Deleted {
		label, err := s.view.engine.labelAt(e.Index)
		e.Time, e.Author = label.GetTime(), label.GetAuthor()
		return 0, err
	}
	value, err := s.view.valueAt(keys.KVKey(e.Key), e.Index)
	if err != nil {
		return 0, err
	}
	kv, err := keys.DecodeKV(value)
	if err != nil {
		return 0, err
	}
	e.Time, e.Author = kv.Time, kv.Author
	e.Created = kv.CreateIndex == e.Index
	return len(value), nil
}
