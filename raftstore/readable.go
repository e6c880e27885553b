package raftstore

import (
	"cmp"
	"context"
	"fmt"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

var errNoState = fmt.Errorf("%w: it does not have the cluster's data until it has caught up with a leader: "+
	"use another node", ErrNotReady)

// Readable returns nil if this node's own state may be shown to clients. Every read that does not
// ask the leader must pass it: an incomplete state would deny keys and services that exist.
//
// A node is readable once it has applied a read index of a leader. After a restart it is readable
// without a leader if its engine has kept that state. Errors: ErrNotReady, ErrRemoved, ErrDiverged.
func (r *reader) Readable() error {
	if err := cmp.Or(r.haltErr(), r.Diverged()); err != nil {
		return err
	}
	switch {
	case r.id.Removed():
		return ErrRemoved
	case !r.caughtUp.Load():
		return errNoState
	}
	return nil
}

// keptState reports whether this node has caught up in an earlier run, and its engine still has
// that state and the state of the last checkpoint. A rebuilt engine has only the newest snapshot.
func (r *reader) keptState(checkpoint uint64) bool {
	index := r.id.CaughtUp()
	return index > 0 && !r.id.LostEngine() && r.db.Published() >= max(index, checkpoint)
}

// becomeReadable catches up with the first leader, also if no client asks for a linearizable read,
// and records that for the next start.
func (s *Store) becomeReadable() {
	for attempt := 0; !s.caughtUp.Load(); attempt++ {
		if s.closing.Err() != nil {
			return
		}
		changed := s.LeaderChanges()
		if _, _, known := s.Leader(); !known || s.catchUp(s.closing, ReadOptions{}) != nil {
			s.leadership.pause(s.closing, changed, attempt)
		}
	}
	if s.id.Joining() {
		s.timer.setSlowJoiner(false) // see beforeAppend
	}
	if err := s.id.SetCaughtUp(s.db.Published()); err != nil {
		s.log.Warn("cannot record that this node has caught up; after a restart its stale reads need a leader first",
			"error", err)
	}
}

// Ready returns nil if a leader is known and this node has applied everything that was committed
// before the call. That includes the first token of the configuration. It waits for that as long as
// ctx allows. A node that joined as a voter also needs its vote. A node that stores no entries is
// not ready.
func (s *Store) Ready(ctx context.Context) error {
	if err := cmp.Or(s.guard.ready(), s.Stalled()); err != nil {
		return err
	}
	select {
	case <-s.aclPrepared:
	case <-ctx.Done():
		return fmt.Errorf("%w: waiting for the first token: %w", ErrNotReady, ctx.Err())
	}
	view, _, err := s.View(ctx, ReadOptions{})
	if err != nil {
		return err
	}
	defer view.Close()
	return s.checkVote(view)
}

// checkVote returns ErrNotReady if this node joined as a voter and has no committed vote. An
// operator who stopped the next node in that state would leave the cluster without a majority.
func (s *Store) checkVote(view *mvcc.View) error {
	if s.removal.votes.Load() {
		return nil
	}
	members, err := fsm.Members(view)
	if err != nil {
		return err
	}
	for _, m := range members {
		if m.Id == s.NodeID() && m.WantVoter {
			return fmt.Errorf("%w: it has joined the cluster and waits for its vote", ErrNotReady)
		}
	}
	return nil
}
