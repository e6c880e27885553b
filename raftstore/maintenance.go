package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// TakeSnapshot takes a snapshot now. It returns nil if nothing is new since the last one.
// Errors: ErrDiskFull if the snapshot does not fit or the disk is below its minimum free space,
// ErrNotReady if the attempt failed.
func (s *Store) TakeSnapshot(ctx context.Context) error {
	if err := s.usable(); err != nil {
		return err
	}
	ctx, cancel := s.withDeadline(ctx)
	defer cancel()
	if err := s.disk.CheckFreeSpace(); err != nil {
		return fmt.Errorf("taking snapshot: %w", err)
	}
	return s.snapshot(ctx)
}

// snapshot is TakeSnapshot, but works on a full disk if that leaves enough for deletions.
func (n *node) snapshot(ctx context.Context) error {
	n.snapshotGate.AllowTrial()
	select {
	case err := <-n.snaps.Take(n.raft):
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		if errors.Is(err, ErrDiskFull) {
			if n.fsm.SnapshotIndex() >= n.db.Published() {
				return nil // the last snapshot has this state
			}
			return err
		}
		// Raft keeps only the text of an error. Besides a stop and a fault of the disk, a snapshot
		// from the leader or a change of members can end the attempt.
		return fmt.Errorf("taking snapshot: %w: %w", cmp.Or(n.usable(), ErrNotReady), ioerr.Explain(err))
	case <-ctx.Done():
		return fmt.Errorf("taking snapshot: %w", ctx.Err())
	}
}

// ownSnapshots implements disk.Snapshots.
type ownSnapshots struct{ *node }

func (o ownSnapshots) Compacting() bool { return o.db.Maintaining() }

func (o ownSnapshots) WriteSnapshot(w io.Writer) error {
	_, _, err := o.fsm.Backup(o.stopping, w, 0, nil)
	return err
}

func (o ownSnapshots) FreedBytes() int64 {
	// The log keeps its trailing entries, and the rest of the segments at both ends.
	segment := cmp.Or(o.cfg.SegmentSize, startup.DefaultSegmentSize)
	keptLog := snapstore.TrailingBytes(o.fsm.StateBytes()) + 2*int64(segment)
	freedLog := max(filesys.Usage(o.logs.Dir)-keptLog, 0)
	return filesys.Usage(datadir.SnapshotDir(o.cfg.DataDir)) + freedLog
}

// lowSpaceWarnEvery is how often the log repeats disk.Space.Warning.
const lowSpaceWarnEvery = 10 * time.Minute

// watchSnapshotSpace compares the free space with the size of the data. If space gets low, it first
// removes the snapshots before the newest one, and then warns.
func (s *Store) watchSnapshotSpace() {
	if !s.disk.IsMeasured() {
		return
	}
	var warned time.Time
	s.every(time.Second, func() {
		s.disk.MeasureData()
		s.removeOlderSnapshots()
		warning := s.disk.Space().Warning()
		if warning != "" && time.Since(warned) > lowSpaceWarnEvery {
			warned = time.Now()
			s.log.Named("disk").Warn(warning, "dir", s.cfg.DataDir)
		}
	})
}

// removeOlderSnapshots keeps only the newest snapshot, unless that is damaged or space is ample.
func (s *Store) removeOlderSnapshots() {
	if !s.disk.IsAmple(s.db.History().CachedReport().Bytes) && s.repair.Degraded() == nil {
		s.snaps.RemoveUnusable(math.MaxUint64)
	}
}

const (
	// reclaimEvery is how often to check whether the disk is full.
	reclaimEvery = time.Second
	// reclaimPause is the pause between a deletion and the attempt to reclaim space, at least
	// reclaimShare times the duration of the last attempt. An operator who deletes keys may ask for
	// a compaction, too: that one comes first.
	reclaimPause = 5 * time.Second
	reclaimShare = 3
	// reclaimDelay is how much longer an attempt waits while the deletions continue.
	reclaimDelay = 20 * time.Second
)

// reclaimSpace compacts after deletions while the disk is full.
func (s *Store) reclaimSpace() {
	var (
		// compacted has the counts at the last successful attempt since the disk became full; nil =
		// none. Deletions and writes change them, renewals do not.
		compacted *store.Counts
		seen      store.Counts // at the last check
		due       time.Time    // of the next attempt; zero = there is nothing to gain
	)
	pause := reclaimPause
	s.every(reclaimEvery, func() {
		full := s.disk.BelowMinimum()
		now := s.db.Counts()
		deleting := now != seen
		seen = now
		switch {
		case !full:
			compacted = nil
			due = time.Time{}
		case compacted != nil && now == *compacted, s.db.Maintaining():
			due = time.Time{}
		case due.IsZero():
			due = time.Now().Add(pause)
		case deleting && time.Since(due) < reclaimDelay:
		case time.Now().After(due):
			begin := time.Now()
			switch _, err := s.compact(s.stopping); {
			case err == nil:
				compacted = &now
			case !errors.Is(err, mvcc.ErrMaintaining) && s.stopping.Err() == nil:
				s.log.Warn("reclaiming space on a full disk failed", "error", err)
			}
			due = time.Time{}
			pause = max(reclaimPause, reclaimShare*time.Since(begin))
		}
	})
}

// compactAhead compacts the engine before Badger begins a compaction that the disk cannot hold.
func (s *Store) compactAhead() {
	if s.db.Maintaining() || !s.db.Store().NeedsCompaction() {
		return
	}
	acquired := s.compacting.TryAcquire(1)
	if !acquired {
		return
	}
	defer s.compacting.Release(1)
	m, err := s.db.Compact(s.stopping)
	switch {
	case err == nil:
		s.log.Info("compacted in small steps, because the disk cannot hold the tables twice",
			"took", m.Took.Round(time.Millisecond))
	case !errors.Is(err, mvcc.ErrMaintaining) && s.stopping.Err() == nil:
		s.log.Warn("cannot compact in small steps, so a compaction may fill the disk; retrying", "error", err)
	}
}

// CollectGarbage is mvcc.DB.CollectGarbage after a checkpoint, so that it includes the values that
// were just deleted or overwritten.
func (s *Store) CollectGarbage(ctx context.Context) (mvcc.Maintained, error) {
	if err := s.usable(); err != nil {
		return mvcc.Maintained{}, err
	}
	// If these fail, as on a full disk, the older garbage can still be collected.
	if s.disk.Refusal() == nil {
		_ = s.db.Store().WaitSwept(ctx)
		if s.snapshotHoldsWatermark() && !s.isRestoring() {
			_ = s.snapshot(ctx)
		}
		_ = s.machine.checkpoints.takeContext(ctx)
	}
	return s.db.CollectGarbage(ctx)
}

// Compact frees the space of deleted data. It rewrites the engine's tables without it, which needs
// less free space than writes do. If a snapshot fits, that also replaces the log and the previous
// snapshot; otherwise the result has KeptLog. If ctx ends, the compaction continues; ErrNotReady
// means that it has not begun. Other errors: ErrDiskFull and those of mvcc.DB.Compact.
func (s *Store) Compact(ctx context.Context) (mvcc.Maintained, error) {
	// After a drop, the command line asks each member to compact, and so waits for its purge.
	if _, _, hasLeader := s.Leader(); hasLeader {
		_ = s.catchUp(ctx, nil) // a node that cannot catch up still compacts
	}
	s.snapshotGate.AllowTrial()
	err := s.purgeIfDue(ctx)
	if err != nil && !errors.Is(err, ErrDiskFull) { // the compaction may free the space for the purge
		return mvcc.Maintained{}, err
	}
	return s.compact(ctx)
}

func (s *Store) compact(ctx context.Context) (mvcc.Maintained, error) {
	if err := s.usable(); err != nil {
		return mvcc.Maintained{}, err
	}
	// On a full disk, an operator's request often arrives while reclaimSpace compacts.
	if err := s.compacting.Acquire(ctx, 1); err != nil {
		return mvcc.Maintained{}, fmt.Errorf("%w: waiting for another compaction: %w", ErrNotReady, err)
	}
	defer s.compacting.Release(1)
	s.disk.Check()
	if err := s.disk.Refusal(); err != nil {
		return mvcc.Maintained{}, err
	}
	postponed, err := s.releaseOldVersions(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return mvcc.Maintained{}, fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if err != nil {
		return mvcc.Maintained{}, err
	}
	m, err := s.db.Compact(ctx)
	s.disk.MeasureData()
	if err != nil || !postponed {
		return m, err
	}
	err = s.snapshot(ctx) // the tables may have freed enough space for it
	if errors.Is(err, ErrDiskFull) {
		m.KeptLog = true
		return m, nil
	}
	s.removeOlderSnapshots()
	return m, err
}

// releaseOldVersions lets the engine drop the versions before its present state. It keeps them
// while a start would replay their entries, so this takes a snapshot or, if that is postponed
// because it does not fit, a checkpoint.
func (s *Store) releaseOldVersions(ctx context.Context) (postponed bool, err error) {
	// The deletion of a prefix holds the GC watermark until it is swept.
	if err := s.db.Store().WaitSwept(ctx); err != nil {
		return false, fmt.Errorf("%w: waiting for the deletion of a prefix: %w", ErrNotReady, err)
	}
	err = s.snapshot(ctx)
	if errors.Is(err, ErrDiskFull) {
		return true, s.machine.checkpoints.takeContext(ctx)
	}
	s.removeOlderSnapshots()
	return false, err
}
