package history

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/changelog"
)

// This file records the past, so that a user can read or undo last week's change.
//
// The engine keeps old versions only back to a recent index, its GC watermark. So after applying
// entries of the Raft log, it passes their changes to Add, and the recorder appends them to the
// change logs. These are files on each node, separate from the Raft log and from snapshots. A
// change has the entry's index, the key, and the whole record before and after it, such as "500:
// pool was 10 and is 2".
//
// To read a key at an old index, Reader.Get finds the key's first change after that index, and
// returns the record before it. So pool was 10 at index 499. A key without a later change is still
// in the engine. To undo entry 500, service/kv/undo.go reads its changes with Reader.Changed, and
// proposes the old values as a new write.
//
// Changes stay for Limits.Retention, 30 days by default. If the files reach their size limit
// earlier, the changes of frequently written keys go first. The logs know what they lack, so a read
// that needs a missing change fails with a CompactedError and never returns a wrong value.

const (
	// The recorder wakes after recordEvery, when wakeBytes are queued, or when a reader waits.
	recordEvery = time.Second
	wakeBytes   = 256 << 10
	// maxQueuedBytes makes a commit wait for the recorder.
	maxQueuedBytes = 64 << 20
	// GiveWay waits above giveWayBytes, for at most giveWayTime.
	giveWayBytes = maxQueuedBytes / 4
	giveWayTime  = 250 * time.Millisecond
	// queuedWriteBytes estimates the memory of a queued write, besides its key and records.
	queuedWriteBytes = 192
	// recordAttempts is how often a write is tried, once in recordEvery. A single node cannot fill
	// a gap, so a moment without file descriptors should not cause one.
	recordAttempts = 10
)

// recorder appends the changes of commits to the change logs. It follows the state machine in its
// own goroutine, because listing the keys of a deleted prefix can take seconds.
//
// A write is acknowledged without waiting for the recorder, but a crash loses no history. Each
// checkpoint of the engine calls Sync, which waits for the recorder and syncs its files. After a
// crash Raft replays the entries since the checkpoint, and they are recorded again.
//
// The recorder reads large records and the keys of a deleted prefix from the engine. These versions
// still exist, because the GC watermark never passes the last checkpoint.
type recorder struct {
	h       *History
	wake    chan struct{}
	running sync.WaitGroup
	// failing is set while writes fail. Only the goroutine uses it.
	failing bool

	mu    sync.Mutex
	queue []Commit
	bytes int64 // of queue, and of the commits that are being written
	// queued is the last index that was queued, and done the last that was written or given up.
	queued, done uint64
	// progress is closed and replaced when done moves.
	progress chan struct{}
}

func (r *recorder) init(h *History) {
	r.h = h
	r.wake = make(chan struct{}, 1)
	r.progress = make(chan struct{})
}

// Add queues the changes up to index last, and keeps their slices. Every index must be covered by a
// call before it is published, if necessary with an empty Commit. If the queue is full, the caller
// should Wait for last before it adds more.
func (h *History) Add(c Commit, last uint64) (full bool) {
	size := c.queuedBytes()
	r := &h.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queued = max(r.queued, last)
	if size == 0 {
		return false
	}
	r.queue = append(r.queue, c)
	r.bytes += size
	if r.bytes >= wakeBytes {
		r.wakeUp()
	}
	return r.bytes > maxQueuedBytes
}

// Recorded returns the index up to which the changes are in the logs, or were given up.
func (h *History) Recorded() uint64 {
	h.recorder.mu.Lock()
	defer h.recorder.mu.Unlock()
	return h.recorder.done
}

// Wait returns when Recorded has reached a published index. It fails only if ctx or the context
// of Open ends.
func (h *History) Wait(ctx context.Context, index uint64) error {
	r := &h.recorder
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
		case <-h.closing.Done():
			return context.Cause(h.closing)
		}
	}
}

// GiveWay waits briefly if the recorder is behind. Call it between the entries of a long job, such
// as the end of a session with gigabytes of values: a full queue would make every write wait.
func (h *History) GiveWay(ctx context.Context) {
	r := &h.recorder
	r.mu.Lock()
	behind, queued := r.bytes > giveWayBytes, r.queued
	r.mu.Unlock()
	if behind {
		ctx, cancel := context.WithTimeout(ctx, giveWayTime)
		defer cancel()
		_ = h.Wait(ctx, queued) // the job continues in any case
	}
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

func (r *recorder) wakeUp() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// run writes the queue and trims the logs, until the context of Open ends.
func (r *recorder) run() {
	tick := time.NewTicker(recordEvery)
	defer tick.Stop()
	for {
		select {
		case <-r.h.closing.Done():
			return
		case <-r.wake:
		case <-tick.C:
			for _, l := range r.h.logs() {
				if err := l.Trim(); err != nil {
					r.h.log.Warn("cannot apply the limits of the history; retrying", "error", err)
				}
			}
		}
		r.drain()
	}
}

// drain writes the queued commits, and wakes the callers of Wait.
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
	if !r.h.opts.Off {
		r.writeOrGiveUp(commits, after, upTo)
	}
	if r.h.closing.Err() != nil {
		return // Sync must not pass changes that the next start could write again
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes -= size
	r.setDone(upTo)
}

// writeOrGiveUp is write with retries. If they fail, it leaves a gap, because the history must not
// stop the node. Fill later copies the missing changes from another member.
func (r *recorder) writeOrGiveUp(commits []Commit, after, upTo uint64) {
	err := r.write(commits, after, upTo)
	for attempt := 1; err != nil && attempt < recordAttempts && !r.failing && !filesys.IsFull(err); attempt++ {
		if sleep.For(r.h.closing, recordEvery) != nil {
			return
		}
		err = r.write(commits, after, upTo)
	}
	if err != nil && !r.failing {
		r.h.log.Error("cannot write the history; "+
			"it begins again when writing works, unless another member has the missing changes",
			"after_index", after, "error", err)
	}
	r.failing = err != nil
}

// write appends the commits between two indexes to the logs of the keys and of the registry.
func (r *recorder) write(commits []Commit, after, upTo uint64) (err error) {
	if r.h.closing.Err() != nil {
		return context.Cause(r.h.closing)
	}
	if start := r.h.start.Load(); start > after {
		r.h.dropLogsUpTo(start)
		after = start
	}
	if after >= upTo {
		return nil
	}
	for _, l := range r.h.logs() {
		changes := func(yield func(changelog.Change, error) bool) {
			s := changeSource{h: r.h, log: l, after: after, yield: yield}
			err := s.addCommits(commits)
			if err != nil && !errors.Is(err, errStop) {
				yield(changelog.Change{}, err)
			}
		}
		err = errors.Join(err, l.Append(after, upTo, changes))
	}
	return err
}
