package transport

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

var errNotFlushed = errors.New("refused: this node's log is not on its disk")

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.rpcs }

// take passes a message on to raft's main goroutine.
func (t *Transport) take(from raft.ServerID, rpc raft.RPC) {
	if err := t.prepare(from, &rpc); err != nil {
		rpc.Respond(nil, err)
		return
	}
	if _, ok := rpc.Command.(*raft.InstallSnapshotRequest); !ok {
		t.pass(rpc)
		return
	}
	resp := t.await(rpc)
	t.SnapshotEnded()
	rpc.Respond(resp.Response, resp.Error)
}

// await passes a message on, and returns raft's response instead of sending it.
func (t *Transport) await(rpc raft.RPC) raft.RPCResponse {
	back := make(chan raft.RPCResponse, 1)
	rpc.RespChan = back
	t.pass(rpc)
	select {
	case resp := <-back:
		return resp
	case <-t.stop:
		return raft.RPCResponse{Error: raft.ErrTransportShutdown}
	}
}

// prepare refuses a message that raft must not see, and corrects the other messages.
func (t *Transport) prepare(from raft.ServerID, rpc *raft.RPC) error {
	if err := checkMessage(rpc.Command); err != nil {
		return err
	}
	if err := t.permit(from, rpc.Command); err != nil {
		return err
	}
	if _, ok := rpc.Command.(*raft.TimeoutNowRequest); ok && !t.mayTakeOver(from) {
		return errNotCandidate
	}
	if t.Log.Flush.All() != nil {
		// A former leader must not acknowledge entries that it failed to write.
		return errNotFlushed
	}
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.noteCommit(m)
		commitCompared(m)
		t.skipTruncated(m)
		if t.Continues != nil && t.Continues(m.PrevLogEntry, m.PrevLogTerm) {
			m.PrevLogEntry, m.PrevLogTerm = 0, 0 // raft then compares no previous entry
		}
	case *raft.RequestPreVoteRequest:
		if err := t.refuseWhileVoting(); err != nil {
			return err
		}
		if err := t.refuseRival(from, m); err != nil {
			return err
		}
		t.acceptCandidate(&m.RPCHeader, m.LastLogTerm, m.LastLogIndex)
	case *raft.RequestVoteRequest:
		t.acceptCandidate(&m.RPCHeader, m.LastLogTerm, m.LastLogIndex)
	case *raft.InstallSnapshotRequest:
		if m.Term < t.node.Load().raft.CurrentTerm() {
			break // raft discards it
		}
		rpc.Reader = &checkedStream{from: rpc.Reader, check: func(r io.Reader) error { return t.CheckSnapshot(m, r) }}
	}
	return nil
}

// mayTakeOver reports whether this node may campaign because a leader asks it to. Raft does not
// check the sender, so a delayed request would depose the next leader. A node without a leader
// cannot tell, and accepts the request.
func (t *Transport) mayTakeOver(from raft.ServerID) bool {
	_, leader := t.node.Load().raft.LeaderWithID()
	return (leader == from || leader == "") && t.MayCampaign(true)
}

// commitCompared keeps raft from committing entries that the message does not compare with the
// leader's. Raft commits up to LeaderCommitIndex whatever its log has, including a deposed leader's
// entries after those of the message. Such entries exist after an installed snapshot, and when they
// could not be removed: the leader then retries with earlier and earlier entries.
func commitCompared(m *raft.AppendEntriesRequest) {
	m.LeaderCommitIndex = min(m.LeaderCommitIndex, lastIndex(m))
}

// skipTruncated removes the entries of a message up to the first one of this node's log, if both
// have that entry. The logs are then equal up to there (Raft's Log Matching property).
//
// A leader that has lost a response sends the entries again. This node may have applied them since,
// and truncated its log. Raft would refuse the message because it lacks the previous entry, and
// the leader would go back to earlier entries for as long as its own log has any.
func (t *Transport) skipTruncated(m *raft.AppendEntriesRequest) {
	if len(m.Entries) == 0 {
		return
	}
	first, err := t.Log.FirstIndex()
	if err != nil || first <= m.PrevLogEntry || first > lastIndex(m) {
		return
	}
	skipped := first - m.PrevLogEntry
	common := m.Entries[skipped-1]
	if common.Term != t.Log.TermOf(first) {
		return
	}
	m.PrevLogEntry = common.Index
	m.PrevLogTerm = common.Term
	m.Entries = m.Entries[skipped:]
}

func (t *Transport) pass(rpc raft.RPC) {
	select {
	case t.rpcs <- rpc:
	case <-t.stop:
		rpc.Respond(nil, raft.ErrTransportShutdown)
	}
}

// Announce passes raft a message of the leader that came another way, and reports whether raft
// accepted it.
func (t *Transport) Announce(m *raft.AppendEntriesRequest) bool {
	if t.Log.Flush.All() != nil { // like prepare
		return false
	}
	resp := t.await(raft.RPC{Command: m})
	r, ok := resp.Response.(*raft.AppendEntriesResponse)
	return ok && resp.Error == nil && r.Success
}

// noteCommit reports the commit index of the leader of this node's term. It is valid even if raft
// cannot use the message.
func (t *Transport) noteCommit(m *raft.AppendEntriesRequest) {
	if m.LeaderCommitIndex > 0 && t.follows(m.Term) {
		t.node.Load().onCommit(m.LeaderCommitIndex, time.Now())
	}
}

// SetHeartbeatHandler implements raft.Transport.
func (t *Transport) SetHeartbeatHandler(fast func(raft.RPC)) { t.fast.Store(&fast) }

// heartbeat handles a heartbeat. It bypasses the main goroutine, as raft intends, only if that
// changes nothing but the time of last contact: this node is a follower in the heartbeat's term.
// Every other heartbeat goes through the main goroutine like any message. Raft changes term and
// state in the bypass without a lock, so a heartbeat of an old term could undo the new term in
// which this node has just voted.
func (t *Transport) heartbeat(from raft.ServerID, rpc raft.RPC) {
	if err := t.permit(from, rpc.Command); err != nil {
		rpc.Respond(nil, err)
		return
	}
	if m, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && t.follows(m.Term) {
		(*t.fast.Load())(rpc)
		return
	}
	t.pass(rpc)
}
