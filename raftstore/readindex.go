package raftstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// ReadIndex returns an index at or above every write that was acknowledged anywhere before the
// call. It does not wait until this node has applied it. It waits at most Config.ElectionWait
// for a leader. Errors: ErrNoLeader, ErrNotReady, ErrRemoved, ErrShuttingDown, or ctx's.
func (s *Store) ReadIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := s.withDeadline(ctx)
	defer cancel()
	deadline := time.Now().Add(s.cfg.ElectionWait)
	for attempt := 0; ; attempt++ {
		if err := s.usable(); err != nil {
			return 0, err
		}
		changed := s.LeaderChanges()
		index, err := s.indexes.wait(ctx)
		if err == nil {
			return index, nil
		}
		if cerr := ctx.Err(); cerr != nil {
			return 0, fmt.Errorf("%w: %w", ErrNoLeader, cerr)
		}
		if errors.Is(err, ErrNotMember) || errors.Is(err, ErrRemoved) || !time.Now().Before(deadline) {
			return 0, err
		}
		s.leadership.pause(ctx, changed, attempt)
	}
}

// Ready is nil if a leader is known and this node has everything that was
// committed when it was asked. That includes the first token of the configuration.
// It waits for that as long as ctx allows. A node that joined as a voter also needs its vote.
func (s *Store) Ready(ctx context.Context) error {
	if err := s.guard.ready(); err != nil {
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

// fetchIndex gets one read index: from this node if it leads, else from the leader.
func (s *Store) fetchIndex(ctx context.Context) (uint64, error) {
	if err := s.usable(); err != nil {
		return 0, err
	}
	if s.raft.State() == raft.Leader {
		return s.confirmedIndex(ctx)
	}
	id, addr, ok := s.Leader()
	if !ok {
		return 0, ErrNoLeader
	}
	// Fail fast if the leader is gone, so that several attempts fit into an election.
	ctx, cancel := context.WithTimeout(ctx, 2*s.cfg.Heartbeat)
	defer cancel()
	begun := time.Now()
	b, err := s.client.Call(ctx, id, addr, methodReadIndex, nil)
	if err != nil {
		return 0, s.remoteRead(addr, err)
	}
	resp, err := decodeIndexResponse(b)
	if err != nil {
		return 0, fmt.Errorf("%w: asking %s: %w", ErrNotReady, addr, err)
	}
	if err := s.logMatch.mayRead(resp.index); err != nil {
		return 0, err
	}
	s.confirmed.note(mark{at: begun, commit: resp.index})
	s.commits.notify(committed{indexResponse: resp, leader: id, addr: addr})
	return resp.index, nil
}

// remoteRead converts an error from the leader. A read may always be repeated.
func (s *Store) remoteRead(addr string, err error) error {
	var remote *peer.Error
	if errors.As(err, &remote) {
		err = status.Decode(remote)
		if errors.Is(err, ErrNotMember) {
			s.removal.refused()
		}
		if NotApplied(err) {
			return err
		}
	}
	return fmt.Errorf("%w: asking %s: %w", ErrNoLeader, addr, err)
}

// confirmedIndex returns the leader's read index: the commit index, noted before leadership is
// confirmed, lowered to the last command or configuration.
func (s *Store) confirmedIndex(ctx context.Context) (uint64, error) {
	term := s.leadership.ready()
	if term == 0 || term != s.raft.CurrentTerm() {
		return 0, fmt.Errorf("%w: the leader has just been elected", ErrNotReady)
	}
	commit := s.raft.CommitIndex()
	if err := s.confirmLeadership(ctx, term); err != nil {
		return 0, err
	}
	if !s.leads(term) {
		return 0, ErrNotLeader
	}
	return s.logs.LastApplicable(commit, s.db.Published)
}

// confirmLeadership returns nil if this node led in term at some moment after the
// call: a majority of voters has acknowledged a message sent after it. See transport.Acks.
func (s *Store) confirmLeadership(ctx context.Context, term uint64) error {
	self := raft.ServerID(s.id.NodeID())
	number := s.acks.Begin()
	if ok, _ := s.acks.Confirmed(self, s.voters(), term, number); ok {
		return nil // the only voter
	}
	s.trans.Probe(term)
	limit := time.NewTimer(s.cfg.LeaderLease + s.cfg.Heartbeat)
	defer limit.Stop()
	for {
		changed := s.LeaderChanges()
		if !s.leads(term) {
			return ErrNotLeader
		}
		ok, next := s.acks.Confirmed(self, s.voters(), term, number)
		if ok {
			return nil
		}
		select {
		case <-next:
		case <-changed:
		case <-limit.C:
			return fmt.Errorf("%w: no majority confirmed the leader in time", ErrNotReady)
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrNotReady, ctx.Err())
		}
	}
}
