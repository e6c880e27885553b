package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// TakeSnapshot takes a snapshot now. It returns nil if nothing is new since the last one.
// Errors: ErrDiskFull if the disk is below its minimum free space, ErrNotReady if the attempt
// failed.
func (s *Store) TakeSnapshot(ctx context.Context) error {
	if err := s.usable(); err != nil {
		return err
	}
	ctx, cancel := s.withDeadline(ctx)
	defer cancel()
	if err := s.CheckFreeSpace(); err != nil {
		return fmt.Errorf("taking snapshot: %w", err)
	}
	return s.snapshot(ctx)
}

// snapshot is TakeSnapshot, but works on a full disk if that leaves enough for deletions.
func (n *node) snapshot(ctx context.Context) error {
	if n.disk.belowMinimum() {
		if err := n.snapshotFits(ctx); err != nil {
			return err
		}
	}
	select {
	case err := <-n.snaps.Take(n.raft):
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		// Raft keeps only the text of an error. Besides a stop and a full disk, a snapshot from the
		// leader or a change of members can end the attempt.
		return fmt.Errorf("taking snapshot: %w: %w", cmp.Or(n.usable(), n.CheckFreeSpace(), ErrNotReady), err)
	case <-ctx.Done():
		return fmt.Errorf("taking snapshot: %w", ctx.Err())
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
)

// reclaimSpace frees the space of deleted data while the disk is full: a new snapshot replaces the
// log and older snapshots, and a compaction removes the rest from the tables.
func (s *Store) reclaimSpace() {
	var (
		// compacted has the counts at the last successful attempt since the disk became full; nil =
		// none. Deletions and writes change them, renewals do not.
		compacted *mvcc.Counts
		due       time.Time // of the next attempt; zero = there is nothing to gain
	)
	pause := reclaimPause
	s.every(reclaimEvery, func() {
		full := s.disk.belowMinimum()
		switch now := s.db.Counts(); {
		case !full:
			compacted = nil
			due = time.Time{}
		case compacted != nil && now == *compacted:
			due = time.Time{}
		case due.IsZero():
			due = time.Now().Add(pause)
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

// Compact frees the space of deleted data: it takes a snapshot, which replaces the log and the
// old versions before it, and compacts the engine. It needs less free disk than writes do. If
// ctx ends, the compaction continues; ErrNotReady means that ctx ended before it began. Other
// errors: ErrDiskFull and those of mvcc.DB.Compact.
func (s *Store) Compact(ctx context.Context) (mvcc.Maintained, error) {
	// After a drop, the command line asks each member to compact, and so waits for its purge.
	if _, _, hasLeader := s.Leader(); hasLeader {
		_ = s.catchUp(ctx, nil) // a node that cannot catch up still compacts
	}
	if err := s.purgeIfDue(ctx); err != nil {
		return mvcc.Maintained{}, err
	}
	return s.compact(ctx)
}

func (s *Store) compact(ctx context.Context) (mvcc.Maintained, error) {
	if err := s.usable(); err != nil {
		return mvcc.Maintained{}, err
	}
	err := s.snapshot(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return mvcc.Maintained{}, fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if err != nil {
		return mvcc.Maintained{}, err
	}
	return s.db.Compact(ctx)
}

// snapshotFits checks whether a snapshot would leave the reserve free. Its size is known only
// when it is made, so it is made and discarded. Errors: ErrDiskFull.
func (n *node) snapshotFits(ctx context.Context) error {
	_, _, err := n.fsm.Backup(ctx, &allowance{n.disk.state().free - resumeAt(n.disk.reserve)}, 0, nil)
	if err != nil {
		return fmt.Errorf("a snapshot does not fit: %w", err)
	}
	return nil
}

// allowance is a writer that accepts a limited number of bytes and discards them.
type allowance struct{ left int64 }

func (a *allowance) Write(b []byte) (int, error) {
	a.left -= int64(len(b))
	if a.left < 0 {
		return 0, ErrDiskFull
	}
	return len(b), nil
}
