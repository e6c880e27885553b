package restore

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/failpoint"
)

const (
	pollInterval = 50 * time.Millisecond
	// fastForwardPause is the pause after a failed attempt: each attempt writes the complete state.
	fastForwardPause = time.Second
	// leftoversEvery is how often to look for the pieces of an abandoned restore, abandonedAfter
	// the time without progress after which a restore counts as abandoned, by the leader's own
	// clock.
	leftoversEvery = 2 * time.Second
	abandonedAfter = 10 * time.Minute
)

// Pending reports whether the log has yet to reach the index of the last restore. No write is
// accepted until it has.
func Pending(f *fsm.FSM, r *raft.Raft) bool {
	index := f.RestoreIndex()
	return index > 0 && index > r.LastIndex()
}

// Run fast-forwards the log if necessary, and removes the leftovers of unfinished restores, until
// ctx ends.
func (r *Restorer) Run(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var seen progress
	var again time.Time
	looked := time.Now()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if Pending(r.FSM, r.Raft) && r.IsLeader() && !time.Now().Before(again) {
			if err := r.fastForward(ctx); err != nil {
				again = time.Now().Add(fastForwardPause)
				r.Logger.Warn("fast-forwarding the log to the index of a restore failed; retrying", "index", r.FSM.RestoreIndex(), "error", err)
			}
		}
		if now := time.Now(); now.Sub(looked) >= leftoversEvery {
			looked = now
			r.removeLeftovers(ctx, &seen, now)
		}
	}
}

// FastForwarding reports whether raft must keep running for a fast-forward. A raft that stops never
// completes the entries in its queue.
func (r *Restorer) FastForwarding() bool { return r.fastForwarding.Load() }

// fastForward gives raft the state as of the restore's index as a snapshot. This leaves a gap in
// the log. Every replica has that state already, and entries before the index have no effect. So
// a crash between the steps, which may leave the fast-forward on some replicas and undo it on
// others, leaves all of them with the same state, and the next leader repeats it. With the backup
// itself as the snapshot their states would diverge; see DESIGN.md.
func (r *Restorer) fastForward(ctx context.Context) error {
	r.fastForwarding.Store(true)
	defer r.fastForwarding.Store(false)
	if err := r.Usable(); err != nil { // after the flag, so that a stop either prevents this or waits
		return err
	}
	index := r.FSM.RestoreIndex()
	r.Snapshots.Replacing()
	f, err := r.Snapshots.TempFile()
	if err != nil {
		return err
	}
	defer f.Close()
	// A node whose disk is full accepts no writes anyway.
	h, footer, err := r.FSM.Backup(ctx, backup.WithSpaceCheck(f, r.CheckFreeSpace), 0, nil)
	if err != nil {
		return err
	}
	if h.Index != index {
		return fmt.Errorf("the state is at %d already", h.Index)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	failpoint.Hit("restore.before-jump")
	// raft.Restore uses the larger of this and its last index, plus one. The gap that the
	// state machine leaves makes this the larger one.
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: index - 1, Size: footer.Size}
	if err := r.Raft.Restore(meta, f, 0); err != nil {
		return err
	}
	failpoint.Hit("restore.after-jump")
	// State machines do not see the no-op that raft.Restore appends.
	if err := r.FirstEntry(); err != nil {
		return err
	}
	r.Logger.Info("fast-forwarded the log to the index of the restore", "index", index)
	return nil
}

// progress is the last observed progress of a restore.
type progress struct {
	id     string
	pieces uint64
	since  time.Time
}

// removeLeftovers removes the pieces of an abandoned restore: at once if this node began it before
// a restart, else after abandonedAfter without progress.
func (r *Restorer) removeLeftovers(ctx context.Context, seen *progress, now time.Time) {
	view, err := r.DB.View()
	if err != nil {
		return
	}
	rec, err := view.Restoring()
	view.Close()
	if err != nil || rec == nil {
		*seen = progress{}
		return
	}
	if seen.id != rec.Id || seen.pieces != rec.Chunks {
		*seen = progress{id: rec.Id, pieces: rec.Chunks, since: now}
	}
	lost := rec.Node == r.NodeID && !r.carriesOut(rec.Id)
	idle := r.IsLeader() && now.Sub(seen.since) > abandonedAfter
	if !lost && !idle {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.RequestTimeout)
	defer cancel()
	abort := &command.Restore{Step: command.Restore_ABORT, Id: rec.Id}
	if _, err := r.Apply(ctx, command.Type_TYPE_RESTORE, abort); err == nil {
		r.Logger.Info("removed the leftovers of an unfinished restore", "restore", rec.Id, "by", rec.Node)
	}
}
