package transport

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file lets a majority elect a leader although its nodes have different configurations. See
// raftstore/internal/transport/DESIGN.md, "Elections after a change of members".

// commitPoll is how often a message that waits for a commit checks raft's commit index.
const commitPoll = 5 * time.Millisecond

// acceptCandidate makes raft consider a request for a vote, although this node's configuration may
// not have the candidate as a voter. It does so only if this node has no leader, and the
// candidate's log, which ends at term and index, is newer: that log may have the promotion.
//
// Raft uses the id in the header only to look for the candidate among the voters, so the id of any
// voter replaces it. Raft stores the vote under the candidate's address, and makes all other
// checks.
func (t *Transport) acceptCandidate(header *raft.RPCHeader, term, index uint64) {
	if _, leader := t.node.Load().raft.LeaderWithID(); leader != "" {
		return
	}
	servers := t.servers()
	if hasVote(servers, raft.ServerID(header.ID)) || t.alone(servers) || !t.HasOlderLog(term, index) {
		return
	}
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter }); i >= 0 {
		header.ID = []byte(servers[i].ID)
	}
}

// awaitCommit delays a message to a node without a vote, if the message has a configuration or the
// first entry of a term, until that entry is committed. Such a node does not campaign. If it had an
// entry that no voter has, it would also refuse its vote to all nodes that still count it as a
// voter.
//
// The wait also ends when the node gets a vote, because the commit may need that node from then on.
func (t *Transport) awaitCommit(id raft.ServerID, m *raft.AppendEntriesRequest) error {
	r := t.node.Load().raft
	for r.CommitIndex() < t.withheld(id, m) {
		if r.State() != raft.Leader || r.CurrentTerm() != m.Term {
			return errMuted
		}
		select {
		case <-time.After(commitPoll):
		case <-t.stop:
			return raft.ErrTransportShutdown
		}
	}
	return nil
}

// withheld returns the last entry of m that the node id may get only after its commit; 0 = none.
func (t *Transport) withheld(id raft.ServerID, m *raft.AppendEntriesRequest) uint64 {
	for _, l := range slices.Backward(m.Entries) {
		if l.Type == raft.LogCommand {
			continue
		}
		servers := t.servers()
		if l.Type == raft.LogConfiguration && l.Term == m.Term { // raft sends it before it adopts it
			servers = raft.DecodeConfiguration(l.Data).Servers
		}
		if hasVote(servers, id) {
			return 0
		}
		return l.Index
	}
	return 0
}

func hasVote(servers []raft.Server, id raft.ServerID) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}
