package raftstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// compactor frees disk space: on request, when the disk is full, and after a drop of the history
// (purge.go).
type compactor struct {
	*node
	reader      *reader
	writer      *writer
	repair      *repair
	checkpoints *checkpoints

	compacting *semaphore.Weighted // held during a compaction
	purging    *semaphore.Weighted // held during a purge, which then takes compacting
	purged     atomic.Uint64       // the index of the last drop that was purged
}

func newCompactor(r *reader, w *writer, repair *repair, checkpoints *checkpoints) *compactor {
	c := &compactor{node: r.node, reader: r, writer: w, repair: repair, checkpoints: checkpoints}
	c.compacting = semaphore.NewWeighted(1)
	c.purging = semaphore.NewWeighted(1)
	c.loadPurged()
	return c
}

// lowSpaceWarnEvery is how often the log repeats disk.Space.Warning.
const lowSpaceWarnEvery = 10 * time.Minute

// watchSnapshotSpace compares the free space with the size of the data. If space gets low, it first
// removes the snapshots before the newest one, and then warns.
func (c *compactor) watchSnapshotSpace() {
	if !c.disk.IsMeasured() {
		return
	}
	var warned time.Time
	c.every(time.Second, func() {
		c.disk.MeasureData()
		c.removeOlderSnapshots()
		warning := c.disk.Space().Warning()
		if warning != "" && time.Since(warned) > lowSpaceWarnEvery {
			warned = time.Now()
			c.log.Named("disk").Warn(warning, "dir", c.cfg.DataDir)
		}
	})
}

// removeOlderSnapshots keeps only the newest snapshot, unless that is damaged or space is ample.
func (c *compactor) removeOlderSnapshots() {
	if !c.disk.IsAmple(c.db.History().CachedReport().Bytes) && c.repair.Degraded() == nil {
		c.snaps.RemoveUnusable(math.MaxUint64)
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
func (c *compactor) reclaimSpace() {
	var (
		// compacted has the counts at the last successful attempt since the disk became full; nil =
		// none. Deletions and writes change them, renewals do not.
		compacted *store.Counts
		seen      store.Counts // at the last check
		due       time.Time    // of the next attempt; zero = there is nothing to gain
	)
	pause := reclaimPause
	c.every(reclaimEvery, func() {
		full := c.disk.BelowMinimum()
		now := c.db.Counts()
		deleting := now != seen
		seen = now
		switch {
		case !full:
			compacted = nil
			due = time.Time{}
		case compacted != nil && now == *compacted, c.db.Maintaining():
			due = time.Time{}
		case due.IsZero():
			due = time.Now().Add(pause)
		case deleting && time.Since(due) < reclaimDelay:
		case time.Now().After(due):
			begin := time.Now()
			switch _, err := c.compact(c.stopping); {
			case err == nil:
				compacted = &now
			case !errors.Is(err, mvcc.ErrMaintaining) && c.stopping.Err() == nil:
				c.log.Warn("reclaiming space on a full disk failed", "error", err)
			}
			due = time.Time{}
			pause = max(reclaimPause, reclaimShare*time.Since(begin))
		}
	})
}

// compactAhead compacts the engine before Badger begins a compaction that the disk cannot hold.
func (c *compactor) compactAhead() {
	if c.db.Maintaining() || !c.db.Store().NeedsCompaction() {
		return
	}
	acquired := c.compacting.TryAcquire(1)
	if !acquired {
		return
	}
	defer c.compacting.Release(1)
	m, err := c.db.Compact(c.stopping)
	switch {
	case err == nil:
		c.log.Info("compacted in small steps, because the disk cannot hold the tables twice",
			"took", m.Took.Round(time.Millisecond))
	case !errors.Is(err, mvcc.ErrMaintaining) && c.stopping.Err() == nil:
		c.log.Warn("cannot compact in small steps, so a compaction may fill the disk; retrying", "error", err)
	}
}

// CollectGarbage is mvcc.DB.CollectGarbage after a checkpoint, so that it includes the values that
// were just deleted or overwritten.
func (c *compactor) CollectGarbage(ctx context.Context) (mvcc.Maintained, error) {
	if err := c.usable(); err != nil {
		return mvcc.Maintained{}, err
	}
	// If these fail, as on a full disk, the older garbage can still be collected.
	if c.disk.Refusal() == nil {
		_ = c.db.Store().WaitSwept(ctx)
		if c.snapshotHoldsWatermark() && !c.isRestoring() {
			_ = c.snapshot(ctx)
		}
		_ = c.checkpoints.takeContext(ctx)
	}
	return c.db.CollectGarbage(ctx)
}

// Compact frees the space of deleted data. It rewrites the engine's tables without it, which needs
// less free space than writes do. If a snapshot fits, that also replaces the log and the previous
// snapshot; otherwise the result has KeptLog. If ctx ends, the compaction continues; ErrNotReady
// means that it has not begun. Other errors: ErrDiskFull and those of mvcc.DB.Compact.
func (c *compactor) Compact(ctx context.Context) (mvcc.Maintained, error) {
	// After a drop, the command line asks each member to compact, and so waits for its purge.
	if _, _, hasLeader := c.Leader(); hasLeader {
		_ = c.reader.catchUp(ctx, ReadOptions{}) // a node that cannot catch up still compacts
	}
	c.snapshotGate.AllowTrial()
	err := c.purgeIfDue(ctx)
	if err != nil && !errors.Is(err, ErrDiskFull) { // the compaction may free the space for the purge
		return mvcc.Maintained{}, err
	}
	return c.compact(ctx)
}

func (c *compactor) compact(ctx context.Context) (mvcc.Maintained, error) {
	if err := c.usable(); err != nil {
		return mvcc.Maintained{}, err
	}
	// On a full disk, an operator's request often arrives while reclaimSpace compacts.
	if err := c.compacting.Acquire(ctx, 1); err != nil {
		return mvcc.Maintained{}, fmt.Errorf("%w: waiting for another compaction: %w", ErrNotReady, err)
	}
	defer c.compacting.Release(1)
	c.disk.Check()
	if err := c.disk.Refusal(); err != nil {
		return mvcc.Maintained{}, err
	}
	postponed, err := c.releaseOldVersions(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return mvcc.Maintained{}, fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if err != nil {
		return mvcc.Maintained{}, err
	}
	m, err := c.db.Compact(ctx)
	c.disk.MeasureData()
	if err != nil || !postponed {
		return m, err
	}
	err = c.snapshot(ctx) // the tables may have freed enough space for it
	if errors.Is(err, ErrDiskFull) {
		m.KeptLog = true
		return m, nil
	}
	c.removeOlderSnapshots()
	return m, err
}

// releaseOldVersions lets the engine drop the versions before its present state. It keeps them
// while a start would replay their entries, so this takes a snapshot or, if that is postponed
// because it does not fit, a checkpoint.
func (c *compactor) releaseOldVersions(ctx context.Context) (postponed bool, err error) {
	// The deletion of a prefix holds the GC watermark until it is swept.
	if err := c.db.Store().WaitSwept(ctx); err != nil {
		return false, fmt.Errorf("%w: waiting for the deletion of a prefix: %w", ErrNotReady, err)
	}
	err = c.snapshot(ctx)
	if errors.Is(err, ErrDiskFull) {
		return true, c.checkpoints.takeContext(ctx)
	}
	c.removeOlderSnapshots()
	return false, err
}
