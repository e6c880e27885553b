package raftstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// ReadIndex returns an index at or above every write that was acknowledged anywhere before the
// call. It does not wait until this node has applied it. It waits at most Config.ElectionWait
// for a leader. Errors: ErrNoLeader, ErrNotReady, ErrRemoved, ErrShuttingDown, or ctx's.
func (r *reader) ReadIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := r.withDeadline(ctx)
	defer cancel()
	deadline := time.Now().Add(r.cfg.ElectionWait)
	for attempt := 0; ; attempt++ {
		if err := r.usable(); err != nil {
			return 0, err
		}
		changed := r.leader.LeaderChanges()
		index, err := r.indexes.wait(ctx)
		if err == nil {
			return index, nil
		}
		if cerr := ctx.Err(); cerr != nil {
			return 0, fmt.Errorf("%w: %w", ErrNoLeader, cerr)
		}
		if errors.Is(err, ErrNotMember) || errors.Is(err, ErrRemoved) || !time.Now().Before(deadline) {
			return 0, err
		}
		r.leader.pause(ctx, changed, attempt)
	}
}

// fetchIndex gets one read index: from this node if it leads, else from the leader.
func (r *reader) fetchIndex(ctx context.Context) (uint64, error) {
	if err := r.usable(); err != nil {
		return 0, err
	}
	if r.raft.State() == raft.Leader {
		return r.confirmedIndex(ctx)
	}
	id, addr, ok := r.Leader()
	if !ok {
		return 0, ErrNoLeader
	}
	// Fail fast if the leader is gone, so that several attempts fit into an election.
	ctx, cancel := context.WithTimeout(ctx, 2*r.cfg.Heartbeat)
	defer cancel()
	begun := time.Now()
	b, err := r.client.Call(ctx, id, addr, methodReadIndex, nil)
	if err != nil {
		return 0, r.remoteRead(addr, err)
	}
	resp, err := decodeIndexResponse(b)
	if err != nil {
		return 0, fmt.Errorf("%w: asking %s: %w", ErrNotReady, addr, err)
	}
	if err := r.logMatch.MayRead(resp.index); err != nil {
		return 0, err
	}
	r.staleness.confirmed.note(sample{at: begun, commit: resp.index})
	r.commits.notify(committed{indexResponse: resp, leader: id, addr: addr})
	return resp.index, nil
}

// remoteRead converts an error from the leader. A read may always be repeated.
func (r *reader) remoteRead(addr string, err error) error {
	var remote *peer.Error
	if errors.As(err, &remote) {
		err = status.Decode(remote)
		if errors.Is(err, ErrNotMember) {
			r.removal.refused()
		}
		if NotApplied(err) {
			return err
		}
	}
	return fmt.Errorf("%w: asking %s: %w", ErrNoLeader, addr, err)
}

// confirmedIndex returns the leader's read index: the commit index, noted before leadership is
// confirmed, lowered to the last command or configuration.
func (r *reader) confirmedIndex(ctx context.Context) (uint64, error) {
	term := r.leader.ready()
	if term == 0 || term != r.raft.CurrentTerm() {
		return 0, fmt.Errorf("%w: the leader has just been elected", ErrNotReady)
	}
	commit := r.raft.CommitIndex()
	if err := r.confirmLeadership(ctx, term); err != nil {
		return 0, err
	}
	if !r.leads(term) {
		return 0, ErrNotLeader
	}
	return r.logs.LastApplicable(commit, r.db.Published)
}

// askOthersAfter is how long a confirmation waits for the fastest majority, before it also asks the
// other voters. So a voter that fails delays one batch of reads by this time.
const askOthersAfter = 2 * time.Millisecond

// confirmLeadership returns nil if this node led in term at some moment after the
// call: a majority of voters has acknowledged a message sent after it. See transport.Acks.
func (r *reader) confirmLeadership(ctx context.Context, term uint64) error {
	self := raft.ServerID(r.id.NodeID())
	number := r.acks.Begin()
	if ok, _ := r.acks.Confirmed(self, r.voters(), term, number); ok {
		return nil // the only voter
	}
	first, others := r.acks.Fastest(self, r.voters())
	r.trans.Probe(term, first)
	askOthers := time.AfterFunc(askOthersAfter, func() { r.trans.Probe(term, others) })
	defer askOthers.Stop()
	limit := time.NewTimer(r.cfg.LeaderLease + r.cfg.Heartbeat)
	defer limit.Stop()
	for {
		changed := r.leader.LeaderChanges()
		if !r.leads(term) {
			return ErrNotLeader
		}
		ok, next := r.acks.Confirmed(self, r.voters(), term, number)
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
