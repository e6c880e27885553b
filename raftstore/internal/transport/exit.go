package transport

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file replaces a leader whose process has exited, without waiting for the heartbeat timeout.
// See raftstore/internal/transport/DESIGN.md, "A leader that has exited".

// stayConnected keeps an idle connection from this leader to a member, and replaces it as soon as
// it breaks. That shows the member that this process runs, even if the member cannot connect to it.
// Raft notices a broken connection only at its next message, which would be too late.
func (t *Transport) stayConnected(id raft.ServerID, addr raft.ServerAddress) {
	_, runs := t.connected.LoadOrStore(id, true)
	if runs {
		return
	}
	t.probes.mu.Lock()
	defer t.probes.mu.Unlock()
	if t.isClosed() {
		return
	}
	t.wg.Go(func() {
		defer t.connected.Delete(id)
		r := t.node.Load().raft
		for t.maySend(r.CurrentTerm(), id) && !t.isClosed() {
			conn, err := t.streams.Dial(peerAt(id, addr), ioTimeout)
			if err != nil {
				return // the response to a later heartbeat starts it again
			}
			_, _ = conn.Read(make([]byte, 1)) // the member sends nothing
			_ = conn.Close()
		}
	})
}

// replaceIfExited is called when a node has closed its last connection to this one. If that node is
// the leader and is gone, this node stops following it, so Raft grants pre-votes again. It then
// campaigns if a majority grants it a pre-vote. In every other case the timeout applies.
func (t *Transport) replaceIfExited(id raft.ServerID) {
	closedAt := time.Now()
	n := t.node.Load()
	if n == nil {
		return
	}
	term := n.raft.CurrentTerm() // first, so that the leader is not that of an earlier term
	addr, leader := n.raft.LeaderWithID()
	voters := t.voters()
	if leader != id || !hasVote(voters, t.self()) || !t.isGone(leader, addr, t.HeartbeatTimeout/10) {
		return
	}
	t.exitedTerm.Store(term)
	if !t.forgetLeader(term) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), t.HeartbeatTimeout) // then Raft campaigns
	defer cancel()
	candidates := slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool { return s.ID == leader })
	nextTurn := func() bool {
		t.awaitTurn(closedAt, candidates)
		return ctx.Err() == nil && !t.isClosed() && t.lacksLeader(term)
	}
	if !t.collectPreVotes(ctx, term, candidates, len(voters)/2, nextTurn) {
		return
	}
	for !t.reservePreVote(t.self()) {
		if !nextTurn() {
			return
		}
	}
	// The nodes may all have been unreachable for a moment, as when a common proxy restarts.
	if !t.isGone(leader, addr, t.turn()) || !t.lacksLeader(term) || !t.MayCampaign(false) {
		return
	}
	t.log.Info("the leader has exited, starting an election", "leader", leader, "term", term)
	t.pass(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: t.Header()}, RespChan: make(chan raft.RPCResponse, 1)})
}

// LeaderExited reports whether this follower has taken the leader of its term for gone. That stays
// true if the leader returns.
func (t *Transport) LeaderExited() bool {
	term := t.exitedTerm.Load()
	return term != 0 && t.follows(term)
}

// isGone reports whether a node neither accepts a connection within timeout, nor has opened one to
// this node. It returns false while this node stops, because it closes the connections itself.
func (t *Transport) isGone(id raft.ServerID, addr raft.ServerAddress, timeout time.Duration) bool {
	if t.isClosed() {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return !t.Dialer.IsListening(ctx, string(addr)) && !t.inbound.has(id)
}

// forgetLeader makes Raft forget the leader of term, and reports whether it is still in that term.
// Raft has no call for that, but it takes its leader from each heartbeat, and this one names none.
// Raft counts it as a contact. The leader's next message undoes the change.
func (t *Transport) forgetLeader(term uint64) bool {
	anonymous := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	return t.Announce(&raft.AppendEntriesRequest{RPCHeader: anonymous, Term: term})
}

// lacksLeader reports whether this node is still a follower in term, without a leader, and is not
// storing a vote for another node.
func (t *Transport) lacksLeader(term uint64) bool {
	_, leader := t.node.Load().raft.LeaderWithID()
	return t.refuseWhileVoting() == nil && leader == "" && t.follows(term)
}

// collectPreVotes reports whether the needed number of other candidates grant this node a pre-vote
// for the term after term. A node refuses until it has seen the exit, too, so this node asks it
// again each time nextTurn returns true.
func (t *Transport) collectPreVotes(
	ctx context.Context, term uint64, candidates []raft.Server, needed int, nextTurn func() bool,
) bool {
	request := &raft.RequestPreVoteRequest{RPCHeader: t.Header(), Term: term + 1}
	request.LastLogTerm, request.LastLogIndex = t.LastLog()
	granted := make(chan struct{}, len(candidates))
	ask := func(voter raft.Server) {
		for nextTurn() {
			var response raft.RequestPreVoteResponse
			err := t.requestPreVoteNow(voter.ID, voter.Address, request, &response)
			if err == nil && response.Granted {
				granted <- struct{}{}
				return
			}
		}
	}
	for _, voter := range candidates {
		if voter.ID != t.self() {
			t.wg.Go(func() { ask(voter) })
		}
	}
	for range needed {
		select {
		case <-granted:
		case <-ctx.Done():
			return false
		case <-t.stop:
			return false
		}
	}
	return true
}
