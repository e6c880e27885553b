package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/readindex"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// This file gets the read index, up to which a node must apply the log before it serves a
// linearizable read (see View). The method is that of Ongaro's dissertation, section 6.4.
//
// A write is committed before it is acknowledged (see Store.Apply). So the read index must cover
// every write that was committed before the read began. The leader's commit index covers the
// entries that this leader has committed. Three rules make sure that nothing else is missing:
//
//  1. The leader must have committed an entry of its own term. Raft guarantees that a new leader
//     has all entries that earlier leaders committed, but its commit index may be below them until
//     then.
//  2. The leader notes its commit index, and then has a majority confirm that it still leads.
//     Otherwise it could have been deposed without knowing it, for example during a partition, and
//     a later leader could have committed more.
//  3. Both steps of rule 2 happen after the read began. Reads share a request for an index, but a
//     read never joins a request in progress, whose index may be older than the last write. It
//     waits for the next one (readindex.Batcher).
//
// A follower asks the leader. Among three voters, its request replaces the confirmation of rule 2
// (indexConfirmedBy). That confirmation precedes the noting of the index, which is safe because
// both happen after the read began. Otherwise the leader follows the same rules as for a read of
// its own.
//
// No rule depends on a clock or a lease. It does not matter if the response is delayed, or if the
// leader is deposed after the confirmation: writes that the index then lacks were committed after
// the read began, so the read need not see them.

// ReadIndex returns an index at or above every write that was acknowledged anywhere before the
// call. It does not wait until this node has applied it. It waits at most Config.ElectionWait
// for a leader. Errors: ErrNoLeader, ErrNotReady, ErrRemoved, ErrShuttingDown, or ctx's.
func (r *reader) ReadIndex(ctx context.Context) (uint64, error) {
	return r.readIndex(ctx, r.deadlineOf(ctx))
}

// readIndex is ReadIndex with a deadline in addition to that of ctx.
func (r *reader) readIndex(ctx context.Context, deadline time.Time) (uint64, error) {
	elected := time.Now().Add(r.cfg.ElectionWait)
	for attempt := 0; ; attempt++ {
		if err := r.usable(); err != nil {
			return 0, err
		}
		changed := r.leader.LeaderChanges()
		index, err := r.indexes.Wait(ctx, deadline)
		if err == nil {
			return index, nil
		}
		if attempt == 0 { // only a read that has failed pays for a context
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
		if cerr := ctx.Err(); cerr != nil {
			return 0, fmt.Errorf("%w: %w", ErrNoLeader, cerr)
		}
		if errors.Is(err, ErrNotMember) || errors.Is(err, ErrRemoved) || !time.Now().Before(elected) {
			return 0, err
		}
		if err := r.Stalled(); err != nil {
			return 0, err // this node cannot store the term of the next leader
		}
		r.leader.pause(ctx, changed, attempt)
	}
}

// fetchIndex gets the read index for one batch of reads. A leader confirms its own index. A
// follower sends a request to the leader (handleReadIndex).
func (r *reader) fetchIndex() (uint64, error) {
	if err := r.usable(); err != nil {
		return 0, err
	}
	if r.raft.State() == raft.Leader {
		return r.confirmedIndex(r.closing)
	}
	id, addr, ok := r.Leader()
	if !ok {
		return 0, ErrNoLeader
	}
	// Fail fast if the leader is gone, so that several attempts fit into an election.
	ctx, cancel := context.WithTimeout(r.closing, r.cfg.Heartbeat)
	defer cancel()
	stop := r.leader.afterChange(addr, cancel)
	defer stop()
	begun := time.Now()
	b, err := r.client.Call(ctx, id, addr, methodReadIndex, r.indexRequest().Encode())
	if err != nil {
		return 0, r.remoteRead(addr, err)
	}
	resp, err := readindex.Decode(b)
	if err != nil {
		return 0, fmt.Errorf("%w: asking %s: %w", ErrNotReady, addr, err)
	}
	// The index is useful only if this node has the same entries as the leader. Raft guarantees
	// that, unless a majority has lost data.
	if err := r.logMatch.MayRead(resp.Index); err != nil {
		return 0, err
	}
	r.staleness.NoteReadIndex(begun, resp.Index)
	// The read need not wait for the leader's next entry or notice.
	r.commits.Notify(readindex.Commit{Response: resp, Leader: id, Addr: addr})
	return resp.Index, nil
}

// indexRequest returns a follower's request. Its term proves that this node has not voted for a
// later leader, so the request is valid only for the reads that have begun before the call.
func (r *reader) indexRequest() readindex.Request {
	return readindex.Request{Term: r.raft.CurrentTerm(), Directory: r.Incarnation(), Address: r.Addr()}
}

// remoteRead converts an error from the leader. A read may always be repeated.
func (r *reader) remoteRead(addr string, err error) error {
	if remote, ok := errors.AsType[*peer.Error](err); ok {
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

// confirmedIndex returns a read index on the leader, by rules 1 and 2 above.
//
// It lowers the commit index to the last command or configuration. The entries after that change no
// data and never reach the state machine, so a reader must not wait for them.
func (r *reader) confirmedIndex(ctx context.Context) (uint64, error) {
	term := r.leader.ready() // the last term in which this node has applied an entry of its own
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

// indexConfirmedBy returns a read index for the request of a follower, if that request confirms
// this leader. The index is valid only for the reads of this request. See "A follower confirms its
// leader" in raftstore/DESIGN.md.
func (r *reader) indexConfirmedBy(follower string, request readindex.Request) (index uint64, ok bool) {
	term := r.leader.ready()
	if request.Term != term || !r.isMajorityWith(follower) || !r.isSentBy(follower, request) {
		return 0, false
	}
	commit := r.raft.CommitIndex()
	if !r.leads(term) {
		return 0, false
	}
	index, err := r.logs.LastApplicable(commit, r.db.Published)
	return index, err == nil
}

// isMajorityWith reports whether this node and another one are a majority of the voters, by the
// latest configuration.
func (r *reader) isMajorityWith(other string) bool {
	voters := r.voters()
	count := 0
	for _, id := range voters {
		if string(id) == r.NodeID() || string(id) == other {
			count++
		}
	}
	return count > len(voters)/2
}

// isSentBy reports whether a request is that of a member itself. A node that the member has
// replaced has the same id but another data directory, and the original of a copy has another
// address.
func (r *reader) isSentBy(member string, request readindex.Request) bool {
	hasAddress := slices.ContainsFunc(r.servers(), func(srv raft.Server) bool {
		return string(srv.ID) == member && string(srv.Address) == request.Address
	})
	directory, err := r.fsm.DirectoryOf(member)
	return hasAddress && err == nil && directory != "" && directory == request.Directory
}

// askOthersAfter is how long a confirmation waits for the fastest majority, before it also asks the
// other voters. So a voter that fails delays one batch of reads by this time.
const askOthersAfter = 2 * time.Millisecond

// confirmLeadership returns nil when a majority of the voters, including this node, has accepted a
// heartbeat of term that was sent after the call. That proves that no later leader was elected
// before the call: its majority would share a voter with this one, and a node that has voted in a
// later term rejects the heartbeat. The response to an earlier heartbeat proves nothing, because it
// may have been delayed during an election; see transport.Acks.
//
// The voters are those of the latest configuration, even if that is not committed. The next leader
// needs a majority of a configuration that differs by at most one member, so the two majorities
// still intersect.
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
	limit := time.NewTimer(r.cfg.Heartbeat)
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
