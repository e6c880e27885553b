package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

const (
	// The recorder wakes after recordEvery, when wakeBytes are queued, or when a reader waits.
	recordEvery = time.Second
	wakeBytes   = 256 << 10
	// maxQueuedBytes makes a commit wait for the recorder.
	maxQueuedBytes = 64 << 20
	// queuedWriteBytes estimates the memory of a queued write, besides its key and records.
	queuedWriteBytes = 192
	// recordAttempts is how often a write is tried, once in recordEvery. A gap ends the history of
	// a single node, which a moment without file descriptors should not do.
	recordAttempts = 10
)

// recorder writes the changes of commits to the history. It follows the state machine in its own
// goroutine, because listing the keys of a deleted prefix can take seconds.
//
// It needs no view to read Badger: MakeDurable waits for it, so the floor never passes it.
type recorder struct {
	db   *DB
	wake chan struct{}
	// failing is set while writes fail. Only the goroutine uses it.
	failing bool

	mu    sync.Mutex
	queue []commit
	bytes int64 // of queue, and of the commits that are being written
	// queued is the last index that was queued, and done the last that was written or given up.
	queued, done uint64
	// progress is closed and replaced when done moves.
	progress chan struct{}
}

// commit is the part of an Update that belongs in the history.
type commit struct {
	writes []write
	// ranges are the prefixes that the entry at rangeAt, the last one, has deleted.
	ranges  [][]byte
	rangeAt uint64
	bytes   int64
}

func (r *recorder) init(db *DB) {
	r.db = db
	r.wake = make(chan struct{}, 1)
	r.progress = make(chan struct{})
}

// position returns the index up to which the recorder has done its work.
func (r *recorder) position() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.done
}

// continueAfter makes an idle recorder skip to an index.
func (r *recorder) continueAfter(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queued = index
	r.setDone(index)
}

func (r *recorder) setDone(index uint64) {
	r.done = index
	close(r.progress)
	r.progress = make(chan struct{})
}

// forHistory returns the changes of an Update that have a history and are new. A replay repeats the
// others.
func (u *Update) forHistory() (c commit) {
	if u.db.opts.History.Off {
		return c
	}
	published := u.engine.published.Load()
	for i, w := range u.writes {
		if w.index > published && u.db.history.logOf(w.key) != nil {
			c.writes = append(slices.Grow(c.writes, len(u.writes)-i), w)
			c.bytes += w.size() + int64(w.before.size()) + queuedWriteBytes
		}
	}
	if u.rangeAt > published {
		c.ranges, c.rangeAt = u.ranges, u.rangeAt
		c.bytes += wakeBytes
	}
	return c
}

// add queues the changes up to index last, and reports whether the queue is full.
func (r *recorder) add(c commit, last uint64) (full bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queued = max(r.queued, last)
	if c.bytes == 0 {
		return false
	}
	r.queue = append(r.queue, c)
	r.bytes += c.bytes
	if r.bytes >= wakeBytes {
		r.wakeUp()
	}
	return r.bytes > maxQueuedBytes
}

func (r *recorder) wakeUp() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// wait returns when the recorder has reached a published index. Errors: ctx's, ErrClosed.
func (r *recorder) wait(ctx context.Context, index uint64) error {
	for {
		r.mu.Lock()
		done, progress := r.done, r.progress
		r.mu.Unlock()
		if done >= index {
			return nil
		}
		r.wakeUp()
		select {
		case <-progress:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.db.closing.Done():
			return ErrClosed
		}
	}
}

// run writes the queue and trims the logs, until Close.
func (r *recorder) run() {
	tick := time.NewTicker(recordEvery)
	defer tick.Stop()
	for {
		select {
		case <-r.db.closing.Done():
			return
		case <-r.wake:
		case <-tick.C:
			for _, l := range r.db.history.logs() {
				if err := l.Trim(); err != nil {
					r.db.log.Warn("cannot apply the limits of the history; retrying", "error", err)
				}
			}
		}
		r.drain()
	}
}

func (r *recorder) drain() {
	r.mu.Lock()
	commits, size := r.queue, r.bytes
	after, upTo := r.done, r.queued
	r.queue = nil
	r.mu.Unlock()
	if upTo == after {
		return
	}
	failpoint.Hit("history.before-write")
	if !r.db.opts.History.Off {
		r.writeOrGiveUp(commits, after, upTo)
	}
	if r.db.closed.Load() {
		return // MakeDurable must not pass changes that the next start could write again
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes -= size
	r.setDone(upTo)
}

func (r *recorder) writeOrGiveUp(commits []commit, after, upTo uint64) {
	err := r.write(commits, after, upTo)
	for attempt := 1; err != nil && attempt < recordAttempts && !r.failing && !filesys.IsFull(err); attempt++ {
		if sleep.For(r.db.closing, recordEvery) != nil {
			return
		}
		err = r.write(commits, after, upTo)
	}
	if err != nil && !r.failing {
		r.db.log.Error("cannot write the history; it begins again when writing works, unless another member has the missing changes",
			"after_index", after, "error", err)
	}
	r.failing = err != nil
}

// write appends the commits between two indexes to both logs.
func (r *recorder) write(commits []commit, after, upTo uint64) error {
	eng, err := r.db.acquire()
	if err != nil {
		return err
	}
	defer eng.release()
	if start := r.db.history.start.Load(); start > after {
		r.db.dropLogsUpTo(start)
		after = start
	}
	if after >= upTo {
		return nil
	}
	for _, l := range r.db.history.logs() {
		changes := func(yield func(changelog.Change, error) bool) {
			s := changeSource{db: r.db, engine: eng, log: l, after: after, yield: yield}
			if err := endScan(s.addCommits(commits)); err != nil {
				yield(changelog.Change{}, err)
			}
		}
		err = errors.Join(err, l.Append(after, upTo, changes))
	}
	return err
}

// changeSource turns commits into the changes of one log. There is one change for each index and
// key, in that order, whether or not this node has used a range tombstone. So the positions of
// changes are equal on all nodes.
type changeSource struct {
	db     *DB
	engine *engineDir
	log    *historyLog
	after  uint64 // changes up to this index are left out
	yield  func(changelog.Change, error) bool
	writes []write // the rest of the current commit
}

func (s *changeSource) addCommits(commits []commit) error {
	for _, c := range commits {
		s.writes = c.writes
		if c.rangeAt > s.after && s.log == &s.db.history.keys {
			if err := s.addRanges(c); err != nil {
				return err
			}
		}
		if err := s.addWritesBefore(math.MaxUint64, nil); err != nil {
			return err
		}
	}
	return nil
}

// addRanges adds the deletions of the keys with a commit's prefixes, and of the holds on them.
func (s *changeSource) addRanges(c commit) error {
	var prefixes [][]byte
	for _, prefix := range c.ranges {
		prefixes = append(prefixes, keys.KVKey(prefix))
	}
	slices.SortFunc(prefixes, bytes.Compare)
	before := s.engine.bdb.NewTransactionAt(c.rangeAt-1, false)
	defer s.engine.guard.Discard(before)
	for _, prefix := range append(prefixes, []byte(keys.HeldPrefix)) {
		err := s.engine.scan(before, prefix, func(item *badger.Item) error {
			if !ownedByAny(item.Key(), c.ranges) {
				return nil
			}
			return s.engine.withRecord(item, func(record []byte) error { return s.addDeleted(c.rangeAt, item.Key(), record) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addDeleted adds the change of a record that a range tombstone hides. The same entry may have
// written the key again.
func (s *changeSource) addDeleted(index uint64, key, record []byte) error {
	if err := s.addWritesBefore(index, key); err != nil {
		return err
	}
	w := write{index: index, key: key}
	if len(s.writes) > 0 && bytes.Equal(s.writes[0].key, key) {
		w = s.writes[0]
		s.writes = s.writes[1:]
	}
	w.before = content{value: record}
	return s.add(&w)
}

// addWritesBefore adds the writes that precede a key of an index.
func (s *changeSource) addWritesBefore(index uint64, key []byte) error {
	for ; len(s.writes) > 0; s.writes = s.writes[1:] {
		w := &s.writes[0]
		if w.index == index && bytes.Compare(w.key, key) >= 0 {
			break
		}
		if err := s.add(w); err != nil {
			return err
		}
	}
	return nil
}

func (s *changeSource) add(w *write) error {
	if s.db.closed.Load() {
		return ErrClosed
	}
	if w.index <= s.after || s.db.history.logOf(w.key) != s.log {
		return nil
	}
	before, beforeErr := s.complete(w.key, w.before, w.index-1)
	after, afterErr := s.complete(w.key, w.content, w.index)
	if err := cmp.Or(beforeErr, afterErr); err != nil {
		return err
	}
	_, isKey := keys.UserKey(w.key)
	c := changelog.Change{Key: w.key, Before: before, After: after, Routine: !isKey || keys.IsRoutine(before, after)}
	c.Index = w.index
	if !s.yield(c, nil) {
		return ErrStop
	}
	return nil
}

// complete returns the record of a key at an index. It reads Badger if known is only the head.
func (s *changeSource) complete(key []byte, known content, index uint64) ([]byte, error) {
	if known.omitted == 0 {
		return known.value, nil
	}
	txn := s.engine.bdb.NewTransactionAt(index, false)
	defer s.engine.guard.Discard(txn)
	item, err := s.engine.read(txn, key)
	return item.Value, err
}
