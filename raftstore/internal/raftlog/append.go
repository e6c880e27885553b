package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// StoreLog implements raft.LogStore.
func (s *Log) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore: the entries are durable on return (with
// SyncWrites), unless the function from SetAsyncSync allows syncing them while raft sends them.
// ErrDiskFull means nothing was written; after any other error the entries may or may not be found
// after a restart.
func (s *Log) StoreLogs(logs []*raft.Log) error {
	// Once a suffix is removed, Raft relies on its replacement. So a full disk does not refuse it.
	cut := s.cut.Load()
	if !cut && s.DiskFull() && s.hasCommand(logs) {
		return datadir.ErrDiskFull
	}
	if slices.ContainsFunc(logs, isPlaceholder) {
		return errPlaceholder
	}
	if err := s.Flush.All(); err != nil {
		return fmt.Errorf("appending to log: %w", err)
	}
	if err := s.truncateBefore(logs[0].Index); err != nil {
		return fmt.Errorf("appending to log: %w", err)
	}
	// A refusal by stamp is not fatal, even after a suffix was removed. A follower refuses only
	// entries below a fast-forward, whose snapshot replaces that suffix (restore.CheckAppend).
	if stamp := s.stamp.Load(); stamp != nil {
		if err := (*stamp)(logs); err != nil {
			return fmt.Errorf("appending to log: %w", err)
		}
	}
	s.batch = newBatch(logs)
	s.Appending.Set(s.batch.start)
	failpoint.Hit("raftlog.before-append")
	may := s.asyncSync.Load()
	s.Flush.async = may != nil && !cut && (*may)(logs)
	s.Flush.pending = false
	err := s.store(logs)
	if err == nil {
		s.FailedAt.Clear()
	} else {
		s.FailedAt.Set(time.Now())
		s.Appending.Clear()
		if cut {
			// Raft relies on entries that are gone, and has no way to recover.
			s.fatal(fmt.Errorf("replacing the end of the log: %w", err))
		}
		return fmt.Errorf("appending to log: %w", err)
	}
	s.cut.Store(false)
	s.installed.Store(false)
	s.Cache.add(logs)
	s.announceGrowth()
	if !s.Flush.pending {
		s.written(s.batch)
	}
	return nil
}

// Exceeds returns a channel that is closed when the log has an entry after index, or at the next
// append. The entry may not be on disk yet.
func (s *Log) Exceeds(index uint64) <-chan struct{} {
	s.growth.Lock()
	defer s.growth.Unlock()
	last, err := s.LastIndex()
	if err == nil && last > index {
		done := make(chan struct{})
		close(done)
		return done
	}
	if s.grown == nil {
		s.grown = make(chan struct{})
	}
	return s.grown
}

func (s *Log) announceGrowth() {
	s.growth.Lock()
	defer s.growth.Unlock()
	if s.grown != nil {
		close(s.grown)
		s.grown = nil
	}
}

// batch describes the entries of one StoreLogs call.
type batch struct {
	first          uint64
	entries, bytes int
	start          time.Time
}

func newBatch(logs []*raft.Log) batch {
	b := batch{first: logs[0].Index, entries: len(logs), start: time.Now()}
	for _, l := range logs {
		b.bytes += len(l.Data)
	}
	return b
}

// written records that the append of a batch has ended, including its sync.
func (s *Log) written(b batch) {
	s.Appending.Clear()
	s.Observe(b.entries, b.bytes, time.Since(b.start))
}

// store appends. If the last segment is sealed and the next one could not be
// created, it reopens the log: raft-wal does not retry by itself.
func (s *Log) store(logs []*raft.Log) error {
	if s.Dir == "" {
		return s.raw().StoreLogs(logs)
	}
	logs = withSums(s.sealer.seal(logs))
	s.writing.Lock()
	defer s.writing.Unlock()
	err := s.raw().StoreLogs(logs)
	if !errors.Is(err, wal.ErrSealed) || s.reopen == nil {
		return err
	}
	s.Logger.Warn("the log could not start its next segment; opening it again")
	if err := s.swap(); err != nil {
		return err
	}
	return s.raw().StoreLogs(logs)
}

// flushed is called at the end of a sync that continued after StoreLogs. Raft
// already counts the entries as stored, so a failure is fatal.
func (s *Log) flushed(err error) {
	s.written(s.batch) // the next batch waits for this one
	if err != nil {
		s.fatal(fmt.Errorf("syncing the log: %w: no acknowledged write is lost, but this disk is unreliable", err))
	}
}

func (s *Log) swap() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.inner.(*wal.WAL).Close(); err != nil {
		return fmt.Errorf("closing log: %w", err)
	}
	inner, err := s.reopen()
	if err != nil {
		// Nothing can be read or written any more.
		s.fatal(fmt.Errorf("opening the log again: %w", err))
		return err
	}
	s.inner = inner
	return nil
}

// DeleteRange implements raft.LogStore. It removes a prefix that a snapshot covers, or a suffix
// that conflicts with the leader's log. Applied entries were committed, and every leader has them.
// So a conflict with an applied entry is fatal: other members have lost acknowledged data, and this
// node would silently diverge from them if it continued.
func (s *Log) DeleteRange(from, to uint64) error {
	inner := s.raw()
	first, err := inner.FirstIndex()
	if err != nil {
		return err
	}
	last, err := inner.LastIndex()
	if err != nil {
		return err
	}
	all := from <= first && to >= last // otherwise this is a compaction after an earlier snapshot
	afterInstall := false
	if all && s.Covered() < last {
		afterInstall = s.installed.Swap(false)
	}
	if afterInstall {
		// Raft removes the log, but still assumes that it ends at last. It would refuse every entry
		// of the leader up to there, and get the same snapshot again and again (hashicorp/raft
		// issue 697). This node may also have acknowledged the entries after the snapshot. So they
		// stay, and are compared with the leader's log as usual.
		to = s.Covered()
	} else if from <= first && to < last {
		// The entry at the snapshot's index stays. A leader that has started from a checkpoint
		// needs it to send the entries after the snapshot.
		to--
	}
	if to < first {
		return nil
	}
	// A log that begins right after a snapshot can conflict from its first entry on. A prefix
	// that is removed because a snapshot covers it begins no later than the snapshot ends.
	suffix := from <= last && to >= last && (from > first || from > s.Covered())
	if suffix && s.DiskFull() {
		return datadir.ErrDiskFull
	}
	if applied := s.Applied(); suffix && from <= applied {
		err := fmt.Errorf("%w: the leader's log contradicts entries %d to %d, which are applied here: "+
			"other members lost committed data; save %s before anything else", datadir.ErrDamaged, from, applied, s.Dir)
		s.fatal(err)
		return err
	}
	s.Cache.Truncate(from, to)
	if err := s.remove(from, to); err != nil {
		err = fmt.Errorf("truncating log: %w", err)
		if suffix && !errors.Is(err, wal.ErrClosed) {
			// The entries may be gone from the disk, and raft still relies on them.
			s.fatal(err)
		}
		return err
	}
	if to >= last {
		failpoint.Hit("raftlog.after-cut")
	}
	if suffix {
		s.cut.Store(true)
	}
	return nil
}

// remove removes entries after the sync in progress, which may use one of their files. Appends
// continue while it deletes the files.
func (s *Log) remove(from, to uint64) error {
	s.writing.Lock()
	files, err := s.deleter.postpone(func() error {
		if err := s.Flush.All(); err != nil {
			return err
		}
		return s.raw().DeleteRange(from, to)
	})
	s.writing.Unlock()
	for _, path := range files {
		if err := s.deleter.deleteNow(path); err != nil {
			s.Logger.Error("an old segment could not be deleted; the next start tries again", "error", err)
		}
	}
	return err
}

// SetAsyncSync sets the function that reports which batches may be synced after StoreLogs returns.
func (s *Log) SetAsyncSync(fn func(logs []*raft.Log) bool) { s.asyncSync.Store(&fn) }

// SetStamp sets the function that adds the cluster time to entries.
func (s *Log) SetStamp(fn func(logs []*raft.Log) error) { s.stamp.Store(&fn) }

func (s *Log) hasCommand(logs []*raft.Log) bool {
	for _, l := range logs {
		if l.Type == raft.LogCommand && !bytes.Equal(l.Data, s.firstEntry) {
			return true
		}
	}
	return false
}

// truncateBefore removes a log that ends before entry next-1. Raft appends next to such a
// log only if a snapshot covers all of it: the process ended after making the snapshot
// durable and before removing the log. raft-wal would refuse the entry.
func (s *Log) truncateBefore(next uint64) error {
	if s.Dir == "" {
		return nil
	}
	last, err := s.raw().LastIndex()
	if err != nil || last == 0 || last+1 >= next {
		return err
	}
	first, err := s.raw().FirstIndex()
	if err != nil {
		return err
	}
	if covered := s.Covered(); next-1 > covered {
		err := fmt.Errorf("%w: raft appends entry %d, but the log ends at %d and the newest snapshot at %d",
			datadir.ErrDamaged, next, last, covered)
		s.fatal(err)
		return err
	}
	s.Logger.Info("the log ends before the newest snapshot and is removed", "first", first, "last", last, "next", next)
	s.Cache.Truncate(first, last)
	return s.remove(first, last)
}
