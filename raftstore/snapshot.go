package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/restore"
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

// continuesSnapshot is transport.Options.Continues.
func (s *Store) continuesSnapshot(index, term uint64) bool {
	return s.endsWithSnapshot(index, term) || restore.Continues(s.fsm, s.snaps, index, term)
}

// endsWithSnapshot reports whether this node has an empty log, and a snapshot with this index and
// term. If the removed log ended at that index in another term, raft still compares with that term.
// It would refuse the next entry, and get the same snapshot again and again.
func (s *Store) endsWithSnapshot(index, term uint64) bool {
	if index == 0 || index != s.fsm.SnapshotIndex() {
		return false
	}
	last, err := s.logs.LastIndex()
	return err == nil && last == 0 && s.snaps.TermAt(index) == term
}

// checkReceived checks a snapshot that a leader sends, while it arrives.
func (s *Store) checkReceived(req *raft.InstallSnapshotRequest, r io.Reader) error {
	// Raft would take the state back before the restore, and keep the log that continues after it.
	// Raft's main goroutine waits for this check, so no fast-forward can follow it.
	if reset := s.fsm.RestoreIndex(); req.LastLogIndex < reset && reset <= s.fsm.SnapshotIndex() {
		return fmt.Errorf("refusing the leader's snapshot at index %d: "+
			"this node continues from a restore at index %d, "+
			"and waits for a snapshot from there on", req.LastLogIndex, reset)
	}
	if err := s.readReceived(req, r); err != nil {
		s.log.Error("this node keeps its state: the leader's snapshot cannot be used",
			"index", req.LastLogIndex, "error", err)
		return fmt.Errorf("refusing the leader's snapshot: %w", err)
	}
	return nil
}

// readReceived checks the records of a leader's snapshot, and the space for its file and its
// engine. The file's size is known at once, and the engine is at least as large.
func (s *Store) readReceived(req *raft.InstallSnapshotRequest, r io.Reader) error {
	engineBytes := store.ReplaceBytes
	if req.LastLogIndex == s.fsm.RestoreIndex() { // a fast-forward to the state that this node has
		engineBytes = func(_, _ uint64) int64 { return 0 }
	}
	if err := s.disk.FitsAboveReserve("the snapshot", req.Size+engineBytes(0, uint64(req.Size))); err != nil {
		return err
	}
	footer, err := snapstore.CheckReceived(r, req.LastLogIndex, s.ClusterID(), func(err error) {
		s.log.Warn("accepting the leader's snapshot with inconsistent records, because every member has them",
			"index", req.LastLogIndex, "error", err)
	})
	if err != nil {
		return err
	}
	return s.disk.FitsAboveReserve("the snapshot's engine", engineBytes(footer.Records, footer.Bytes))
}
