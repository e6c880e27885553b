package raftstore

import (
	"context"
	"fmt"
	"time"
)

var errNoState = fmt.Errorf("%w: it does not have the cluster's data until it has caught up with a leader: use another node", ErrNotReady)

// Readable returns nil if this node's own state may be shown to clients. Every read that does not
// ask the leader must pass it: an incomplete state would deny keys and services that exist.
//
// A node is readable once it has applied a read index of a leader. After a restart it is readable
// without a leader if its engine has kept that state. Errors: ErrNotReady, ErrRemoved, ErrDiverged.
func (s *Store) Readable() error {
	if err := s.Diverged(); err != nil {
		return err
	}
	switch {
	case s.id.Removed():
		return ErrRemoved
	case !s.caughtUp.Load():
		return errNoState
	}
	return nil
}

// catchUp waits until this node has applied every write that was acknowledged before the call.
func (s *Store) catchUp(ctx context.Context, t *Timing) error {
	begin := time.Now()
	index, err := s.ReadIndex(ctx)
	confirmed := time.Since(begin)
	if err == nil {
		err = s.waitApplied(ctx, index)
	}
	t.add(Timing{stageReadIndex: confirmed, stageApply: time.Since(begin) - confirmed})
	if err != nil {
		return err
	}
	if !s.caughtUp.Load() { // a store on every read would contend for the cache line
		s.caughtUp.Store(true)
	}
	return nil
}

// keptState reports whether this node has caught up in an earlier run, and its engine still has
// that state and the state of the last checkpoint. A rebuilt engine has only the newest snapshot.
func (s *Store) keptState(checkpoint uint64) bool {
	index := s.id.CaughtUp()
	return index > 0 && s.db.Published() >= max(index, checkpoint)
}

// becomeReadable catches up with the first leader, also if no client asks for a linearizable read,
// and records that for the next start.
func (s *Store) becomeReadable() {
	for attempt := 0; !s.caughtUp.Load(); attempt++ {
		if s.closing.Err() != nil {
			return
		}
		changed := s.LeaderChanges()
		if _, _, known := s.Leader(); !known || s.catchUp(s.closing, nil) != nil {
			s.leadership.pause(s.closing, changed, attempt)
		}
	}
	if s.id.Joining() {
		s.scaleTimeouts(1) // see beforeAppend
	}
	if err := s.id.SetCaughtUp(s.db.Published()); err != nil {
		s.log.Warn("cannot record that this node has caught up; after a restart its stale reads need a leader first", "error", err)
	}
}
