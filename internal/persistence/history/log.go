package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

const (
	// maxLogScans bounds the calls of Log that run at the same time.
	maxLogScans = 2
	// An index with more changes or bytes is read again forward, instead of reversed in memory.
	maxReversedChanges = 256
	maxReversedBytes   = 4 << 20
	// maxSkippedBytes is the size of an index up to which reading past it again is cheaper than a
	// new search, which may read thousands of keys.
	maxSkippedBytes = 1 << 20
	// lastWritesBytes is how much one scan of the keys collects for the time before the history.
	lastWritesBytes = 2 << 20
	// positionBytes is the memory of a LogPosition besides its key.
	positionBytes = 32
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
	// Exact selects only the key that equals Prefix.
	Exact bool
	// Author, if not empty, lets the log leave out the changes of others. The name also stands for
	// its unverified form.
	Author string
	// Since omits the changes up to this index.
	Since uint64
	// After starts the log after this position.
	After LogPosition
	// PauseAfter ends the log between two indexes, this long after its first index; 0 = never.
	PauseAfter time.Duration
	// Noise, if not nil, omits the noise. It gets a sample of the omitted changes in the visited
	// range, and must not keep the key.
	Noise func(author string, key []byte)
	// Allowed, if not nil, hides keys. For a hidden key it also returns the next key that may be
	// allowed; nil if there is none.
	Allowed func(key []byte) (ok bool, next []byte)
}

// LogEntry is one change of a user's key.
type LogEntry struct {
	LogPosition
	Created, Deleted bool
	// BeforeHistory is set if the change is older than the history. Only the record that it wrote
	// is known, so it cannot be undone.
	BeforeHistory bool
	// Time and Author are as in record.KV.
	Time   int64
	Author string
	// Message and Undoes are as in record.Annotation; zero before the history.
	Message string
	Undoes  uint64
	// Change, More and Independent are as in record.Annotation.
	Change            uint64
	More, Independent bool
}

// LogResult is the result of Reader.Log.
type LogResult struct {
	// PausedAt is the last visited index if LogOptions.PauseAfter has ended the log; otherwise 0.
	PausedAt uint64
	// Oldest is the index after which no change with the prefix is missing. OldestTime is its time
	// in microseconds since 1970; 0 = unknown.
	Oldest     uint64
	OldestTime int64
}

// Log visits the changes of users' keys up to the state's index, in the order of LogPosition, until
// visit returns false. visit may keep the entry, and must not block.
//
// In the thinned history the log lacks the changes of busy keys. Before the history it has only the
// last write of each key that existed at its start. Log waits for one of a few slots, and may read
// all present keys with the prefix, so ctx should have a deadline and a fair.Tenant.
func (r Reader) Log(ctx context.Context, o LogOptions, visit func(LogEntry) bool) (result LogResult, err error) {
	defer r.h.observe(time.Now(), &err)
	if err := r.h.Wait(ctx, r.index); err != nil {
		return result, err
	}
	slot := &fair.Reservation{Tenant: fair.FromContext(ctx)}
	if err := r.h.logScans.Wait(ctx, slot); err != nil {
		return result, err
	}
	defer r.h.logScans.Release(slot)
	search, pause := context.WithCancel(ctx)
	defer pause()
	s := logScan{LogOptions: o, Reader: r, visit: visit, pause: pause, annotations: newAnnotationCursor(r)}
	defer s.close()
	err = r.retrying(func(first uint64) error {
		s.start = first
		result, err = s.run(ctx, search)
		return err
	})
	if err == nil && o.Noise != nil {
		after, upTo := s.visited(o.After, result)
		err = s.sampleNoise(ctx, after, upTo)
	}
	return result, err
}

// logScan is the state of one Reader.Log. After follows the visited entries, so that a second
// attempt repeats none.
//
// Its methods take up to two contexts. search also ends at the pause, so it is only used between
// two indexes.
type logScan struct {
	LogOptions
	Reader
	visit       func(LogEntry) bool
	annotations annotationCursor
	start       uint64 // of the history
	// stopped is set when visit has returned false.
	stopped bool
	// timer calls pause. It is nil until the first index is complete.
	timer *time.Timer
	pause context.CancelFunc
}

func (s *logScan) close() {
	s.annotations.close()
	if s.timer != nil {
		s.timer.Stop()
	}
}

// run is one attempt of Reader.Log.
func (s *logScan) run(ctx, search context.Context) (result LogResult, err error) {
	// Fill may lower the oldest index during the search, and thinning may raise it.
	oldest := max(s.start, s.h.oldest(&s.h.keys, s.filter(nil)))
	if !s.stopped {
		err = s.visitAll(ctx, search)
	}
	switch {
	case errors.Is(err, context.Canceled) && search.Err() != nil && ctx.Err() == nil && len(s.After.Key) == 0:
		result.PausedAt = s.After.Index
	case err != nil && !s.stopped:
		return result, err
	}
	result.Oldest = min(max(oldest, s.h.oldest(&s.h.keys, s.filter(nil))), s.index)
	annotation, _, err := s.nearestAnnotationAt(result.Oldest)
	result.OldestTime = annotation.GetTime()
	return result, err
}

func (s *logScan) visitAll(ctx, search context.Context) (err error) {
	if s.Since >= s.index {
		return nil
	}
	if s.After.Index == 0 || s.After.Index > s.index {
		s.After = LogPosition{Index: s.index + 1}
	}
	if len(s.After.Key) > 0 && s.After.Index > max(s.Since, s.start) {
		_, err = s.visitForward(ctx, s.After)
	}
	for more := true; more && err == nil; {
		more, err = s.visitBackward(ctx, search)
	}
	for more := s.Since < s.start; more && err == nil; {
		more, err = s.visitBeforeHistory(search)
	}
	return err
}

// visitBackward visits the indexes below After. It returns true after a very large one, so that the
// next call skips the rest of its blocks.
func (s *logScan) visitBackward(ctx, search context.Context) (more bool, err error) {
	var held []changelog.Change // of one index
	size := 0
	changes := s.h.keys.between(max(s.Since, s.start), s.After.Index-1).Remaining()
	for c, err := range changes.Backward(search, s.authorsFilter()) {
		if err == nil && c.Index == s.After.Index { // visitForward has visited it
			continue
		}
		if err == nil && len(held) > 0 && c.Index != held[0].Index {
			err = s.visitReversed(ctx, held)
			held, size = held[:0], 0
		}
		if err != nil {
			return false, err
		}
		held = append(held, c)
		size += len(c.Before) + len(c.After)
		if len(held) > maxReversedChanges || size > maxReversedBytes {
			read, err := s.visitForward(ctx, LogPosition{Index: c.Index})
			if err != nil || read > maxSkippedBytes {
				return true, err
			}
			held, size = held[:0], 0
		}
	}
	if len(held) == 0 {
		return false, nil
	}
	return false, s.visitReversed(ctx, held)
}

// visitReversed visits all changes of one index, which are in falling order.
func (s *logScan) visitReversed(ctx context.Context, changes []changelog.Change) error {
	for _, c := range slices.Backward(changes) {
		if err := s.visitChange(ctx, c); err != nil {
			return err
		}
	}
	s.endIndex(changes[0].Index)
	return nil
}

// visitForward visits the changes of one index, after a key unless that is empty. It returns their
// size in bytes.
func (s *logScan) visitForward(ctx context.Context, after LogPosition) (size int, err error) {
	changes, err := s.h.keys.entryFrom(after.Index, after.Key)
	if err != nil {
		return 0, err
	}
	for c, err := range changes.Forward(ctx, s.filter(append(keys.KVKey(after.Key), 0))) {
		if err == nil {
			err = s.visitChange(ctx, c)
		}
		if err != nil {
			return 0, err
		}
		size += positionBytes + len(c.Key) + len(c.Before) + len(c.After)
	}
	s.endIndex(after.Index)
	return size, nil
}

func (s *logScan) endIndex(index uint64) {
	s.After = LogPosition{Index: index}
	if s.timer == nil && s.PauseAfter > 0 {
		s.timer = time.AfterFunc(s.PauseAfter, s.pause)
	}
}

func (s *logScan) visitChange(ctx context.Context, c changelog.Change) error {
	if s.Noise != nil && s.h.hasBecomeNoise(&c) {
		s.Noise(c.Author, userKey(c.Key))
		return ctx.Err()
	}
	annotation, err := s.annotations.at(ctx, c.Index)
	var kv *record.KV
	if err == nil && c.After != nil {
		kv, err = keys.DecodeKV(c.After)
	}
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	return s.emit(LogPosition{c.Index, bytes.Clone(c.Key[len(keys.KVPrefix):])}, kv, annotation)
}

// emit calls visit. kv is nil for a deletion, and annotation is nil if it is unknown.
func (s *logScan) emit(p LogPosition, kv *record.KV, annotation *record.Annotation) error {
	e := LogEntry{
		LogPosition:   p,
		Deleted:       kv == nil,
		BeforeHistory: p.Index <= s.start,
		Time:          annotation.GetTime(),
		Author:        annotation.GetAuthor(),
		Message:       annotation.GetMessage(),
		Undoes:        annotation.GetUndoes(),
		Change:        annotation.GetChange(),
		More:          annotation.GetMore(),
		Independent:   annotation.GetIndependent(),
	}
	if kv != nil {
		e.Time, e.Author = kv.Time, kv.Author
		e.Created = kv.CreateIndex == p.Index
	}
	s.After = p
	s.stopped = !s.visit(e)
	if s.stopped {
		return errStop
	}
	return context.Cause(s.h.closing)
}

// filter selects the changes of the log's keys, from a stored key on.
func (s *logScan) filter(from []byte) changelog.Filter {
	f := prefixFilter(keys.KVKey(s.Prefix), from)
	if s.Exact {
		f.To = changelog.Key(keys.KVKey(s.Prefix)).To
	}
	f.Allowed = s.allowed
	f.SkipNoise = s.Noise != nil
	return f
}

// authorsFilter is filter for a read that needs only the changes of LogOptions.Author.
func (s *logScan) authorsFilter() changelog.Filter {
	f := s.filter(nil)
	if s.Author != "" && !record.IsClusterAuthor(s.Author) { // an expiry counts for the key's writer
		f.Authors = []string{s.Author, s.Author + record.UnverifiedSuffix}
	}
	return f
}

// allowed is LogOptions.Allowed for stored keys.
func (o *LogOptions) allowed(stored []byte) (ok bool, next []byte) {
	if o.Exact && len(stored) > len(keys.KVPrefix)+len(o.Prefix) {
		return false, nil
	}
	if o.Allowed == nil {
		return true, nil
	}
	ok, next = o.Allowed(stored[len(keys.KVPrefix):])
	if next != nil {
		next = keys.KVKey(next)
	}
	return ok, next
}

// visitBeforeHistory visits the next batch of writes that are older than the history, and reports
// whether there are more.
func (s *logScan) visitBeforeHistory(search context.Context) (more bool, err error) {
	writes := lastWrites{after: s.After, low: s.Since}
	if err := s.findLastWrites(search, &writes); err != nil {
		return false, err
	}
	writes.trim()
	state, err := s.state.At(s.start)
	if err != nil {
		return false, err
	}
	defer state.Close()
	for i, p := range writes.found {
		kv, err := state.KV(p.Key)
		if err == nil {
			err = s.emit(p, kv, nil)
		}
		if err == nil && (i+1 == len(writes.found) || writes.found[i+1].Index != p.Index) {
			s.endIndex(p.Index)
			err = search.Err()
		}
		if err != nil {
			return false, err
		}
	}
	return writes.low > s.Since, nil
}

// findLastWrites adds the last write of each key that existed at the start of the history, as far
// as it is known. With Noise, the items of a queue that have come and gone cost nothing.
func (s *logScan) findLastWrites(ctx context.Context, writes *lastWrites) error {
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
		if version <= s.start && !s.omitsLastWrite(stored, record) {
			writes.add(version, stored[len(keys.KVPrefix):])
		}
		return ctx.Err()
	}
	prefix := keys.KVKey(s.Prefix)
	for next := prefix; next != nil; {
		from := next
		next = nil
		var visitErr error
		err := base.Each(prefix, from, s.Noise != nil, func(stored, record []byte, version uint64) bool {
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

// omitsLastWrite reports whether a record from before the history is noise that the log omits.
func (s *logScan) omitsLastWrite(stored, value []byte) bool {
	if s.Noise == nil {
		return false
	}
	kv := decodeKV(value, new(record.KV))
	if kv == nil || kv.ModifyIndex <= s.Since || !s.h.noise.WasBusy(userKey(stored), kv) {
		return false
	}
	s.Noise(kv.Author, userKey(stored))
	return true
}

// precedes reports whether the change of a user's key at an index comes after p.
func (p LogPosition) precedes(index uint64, key []byte) bool {
	if index == p.Index {
		return len(p.Key) > 0 && bytes.Compare(key, p.Key) > 0
	}
	return index < p.Index
}

// lastWrites collects the newest writes after a position. It keeps or drops whole indexes.
type lastWrites struct {
	after LogPosition
	// Only writes above low count. It rises when found is full.
	low   uint64
	found []LogPosition
	added int // bytes since the last trim
}

func (w *lastWrites) add(index uint64, key []byte) {
	if index <= w.low || !w.after.precedes(index, key) {
		return
	}
	w.found = append(w.found, LogPosition{index, bytes.Clone(key)})
	w.added += positionBytes + len(key)
	if w.added > lastWritesBytes {
		w.trim()
	}
}

// trim sorts the writes, and drops the indexes that begin after lastWritesBytes.
func (w *lastWrites) trim() {
	slices.SortFunc(w.found, func(a, b LogPosition) int {
		return cmp.Or(cmp.Compare(b.Index, a.Index), bytes.Compare(a.Key, b.Key))
	})
	w.added = 0
	size := 0
	for i, p := range w.found {
		if size > lastWritesBytes && p.Index != w.found[i-1].Index {
			w.low = p.Index
			w.found = slices.Delete(w.found, i, len(w.found))
			return
		}
		size += positionBytes + len(p.Key)
	}
}
