package history

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

const (
	// maxLogScans bounds the calls of Log that run at the same time.
	maxLogScans = 2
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
	// BeforeHistory is set if only the record is known that the change wrote. It has no undo.
	BeforeHistory bool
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

// LogPage is the result of Reader.Log.
type LogPage struct {
	Entries []LogEntry
	// Following is the first entry after the page; nil if there is none. Its Omitted is not set.
	Following *LogEntry
	// Oldest is the index after which no change with the prefix is missing. OldestTime is its time
	// in microseconds since 1970; 0 = unknown.
	Oldest     uint64
	OldestTime int64
}

// Log returns the newest changes of users' keys up to the state's index. In the thinned history it
// lacks those of busy keys. Before the history it has only the last write of each key that existed
// at its start. It waits for one of a few slots, and may read all present keys with the prefix, so
// ctx should have a deadline and a fair.Owner.
func (r Reader) Log(ctx context.Context, o LogOptions) (page LogPage, err error) {
	defer r.h.observe(time.Now(), &err)
	if err := r.h.Wait(ctx, r.index); err != nil {
		return page, err
	}
	slot := &fair.Claim{Owner: fair.FromContext(ctx)}
	if err := r.h.logScans.Wait(ctx, slot); err != nil {
		return page, err
	}
	defer r.h.logScans.Release(slot)
	err = r.retrying(func(first uint64) error {
		s := logScan{LogOptions: o, Reader: r, start: first, low: o.Since, counts: map[uint64]indexCount{}}
		s.oldest = max(first, r.h.oldest(&r.h.keys, s.filter(nil)))
		if err := s.find(ctx); err != nil {
			return err
		}
		page, err = s.page(ctx)
		return err
	})
	return page, err
}

// logScan is the state of one Reader.Log.
type logScan struct {
	LogOptions
	Reader
	start uint64 // of the history
	// oldest is LogPage.Oldest before the search. Fill may lower it meanwhile, and thinning raise
	// it.
	oldest uint64
	// Only changes above low count. It rises when the page is full.
	low uint64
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

// find adds the changes of one index after the other, the newest first, until the page is full.
func (s *logScan) find(ctx context.Context) error {
	defer s.trim()
	high := s.index
	if index := s.After.Index; index > 0 && index <= high {
		high = index - 1
		if len(s.After.Key) > 0 && index > s.start {
			if err := s.addIndex(ctx, index, keys.KVKey(s.After.Key)); err != nil {
				return err
			}
		}
	}
	if s.isFull() {
		return nil
	}
	changes := s.h.keys.between(max(s.Since, s.start), high).Remaining()
	for c, err := range changes.Backward(ctx, s.filter(nil)) {
		if err == nil && c.Index <= high {
			high = c.Index - 1
			err = s.addIndex(ctx, c.Index, nil) // its keys must be in rising order
		}
		if err != nil || s.isFull() {
			return err
		}
	}
	if s.Since >= s.start {
		return nil
	}
	return s.addBeforeHistory(ctx)
}

func (s *logScan) isFull() bool { return len(s.found) > s.Limit }

// filter selects the changes of the page's keys, from a stored key on.
func (s *logScan) filter(from []byte) changelog.Filter {
	f := prefixFilter(keys.KVKey(s.Prefix), from)
	f.Allowed = s.allowed
	f.SkipRoutine = s.SkipRoutine
	return f
}

// allowed is LogOptions.Allowed for stored keys.
func (o *LogOptions) allowed(stored []byte) (ok bool, next []byte) {
	if o.Allowed == nil {
		return true, nil
	}
	ok, next = o.Allowed(stored[len(keys.KVPrefix):])
	if next != nil {
		next = keys.KVKey(next)
	}
	return ok, next
}

// addIndex adds the changes of one index, from a stored key on.
func (s *logScan) addIndex(ctx context.Context, index uint64, from []byte) error {
	changes := s.h.keys.between(index-1, index).Remaining()
	for c, err := range changes.Forward(ctx, s.filter(from)) {
		if err != nil || index <= s.low {
			return err
		}
		s.add(index, c.Key, c.After == nil)
	}
	return nil
}

// addBeforeHistory adds the last write of each key that existed at the start of the history, as far
// as it is known. With SkipRoutine, the keys that have come and gone with a TTL cost nothing.
func (s *logScan) addBeforeHistory(ctx context.Context) error {
	base, err := s.state.At(s.base)
	if err != nil {
		return err
	}
	defer base.Close()
	merge, err := s.h.newMerge(&s.h.keys, s.start, s.h.keys.between(s.start, s.base).Remaining(), s.filter(nil))
	if err != nil {
		return err
	}
	add := func(stored, record []byte, version uint64) error {
		if version <= s.start && (!s.SkipRoutine || !keys.IsRoutine(nil, record)) {
			s.add(version, stored, false)
		}
		return ctx.Err()
	}
	prefix := keys.KVKey(s.Prefix)
	for next := prefix; next != nil; {
		from := next
		next = nil
		var visitErr error
		err := base.Each(prefix, from, s.SkipRoutine, func(stored, record []byte, version uint64) bool {
			ok, nextAllowed := s.allowed(stored)
			if !ok {
				next = nextAllowed
				return false
			}
			visitErr = merge.Visit(stored, record, version, add)
			return visitErr == nil && ctx.Err() == nil
		})
		if err := cmp.Or(err, visitErr, ctx.Err()); err != nil {
			return err
		}
	}
	return merge.Finish(add)
}

// precedes reports whether the change of a user's key at an index comes after p.
func (p LogPosition) precedes(index uint64, key []byte) bool {
	if index == p.Index {
		return len(p.Key) > 0 && bytes.Compare(key, p.Key) > 0
	}
	return p.Index == 0 || index < p.Index
}

// add makes a change a candidate, if it can be on the page. The keys of an index come in order.
func (s *logScan) add(index uint64, stored []byte, deleted bool) {
	if index <= s.low || !s.After.precedes(index, stored[len(keys.KVPrefix):]) {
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
	s.found = append(s.found, LogEntry{LogPosition: LogPosition{index, key}, Deleted: deleted, BeforeHistory: index <= s.start})
	if len(s.found) > 2*s.Limit {
		s.trim()
	}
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
	oldest := min(max(s.oldest, s.h.oldest(&s.h.keys, s.filter(nil))), s.index)
	label, _, err := s.nearestLabelAt(oldest)
	if err != nil {
		return LogPage{}, err
	}
	page := LogPage{Entries: s.found, Oldest: oldest, OldestTime: label.GetTime()}
	read := 0
	for i := range s.found {
		if err := cmp.Or(context.Cause(s.h.closing), ctx.Err()); err != nil {
			return LogPage{}, err
		}
		e := &s.found[i]
		size, err := s.describe(e)
		if err != nil {
			return LogPage{}, err
		}
		if i == s.Limit || read >= maxLogRecords {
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

// describe sets the time, the author and the message of an entry. It returns the size of its value
// in bytes.
func (s *logScan) describe(e *LogEntry) (size int, err error) {
	state, err := s.state.At(max(e.Index, s.start))
	if err != nil {
		return 0, err
	}
	defer state.Close()
	if e.Index >= s.start {
		label, err := s.Label(e.Index)
		e.Time, e.Author, e.Message = label.GetTime(), label.GetAuthor(), label.GetMessage()
		if err != nil || e.Deleted {
			return 0, err
		}
	}
	kv, err := state.KV(e.Key)
	if err != nil {
		return 0, err
	}
	e.Time, e.Author = kv.Time, kv.Author
	e.Created = kv.CreateIndex == e.Index
	return len(kv.Value), nil
}
