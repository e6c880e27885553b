package transport

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// maxTermStep is how far a term may be above this node's. Raft adopts every higher term
// permanently, and a cluster whose terms are used up elects no leader any more. One election is one
// term: at two a second, 2^32 take 68 years, and a new node has to accept all terms of its
// cluster's life at once.
const maxTermStep = 1 << 32

const (
	refusedSender = "sender"
	refusedTerm   = "term"
)

// Reasons are the labels with which refused messages are counted.
var Reasons = []string{refusedSender, refusedTerm}

// refuseNonMember refuses the bytes of a non-member before they are decoded. It waits until raft
// runs.
func (t *Transport) refuseNonMember(from raft.ServerID) error {
	select {
	case <-t.started:
	case <-t.stop:
		return raft.ErrTransportShutdown
	}
	if !t.IsNonMember(string(from)) {
		return nil
	}
	err := notMember(from)
	if _, leader := t.node.Load().raft.LeaderWithID(); leader == "" {
		err = fmt.Errorf("%w; %s", err, missedAdmission)
	}
	return t.refuse(refusedSender, from, err)
}

// missedAdmission is the advice of a node that has no leader and refuses a non-member.
const missedAdmission = "if it was admitted while this node was down, start a member that both nodes know; " +
	"if all such members are lost and the cluster has no leader, " +
	"run `konsul cluster recover` on the node with the newest log"

func notMember(id raft.ServerID) error {
	return fmt.Errorf("refused: node %s is not a member, by this node's configuration", id)
}

// permit refuses a message that its sender may not send, and one with an impossible term. The
// message has passed refuseNonMember, so raft runs.
func (t *Transport) permit(from raft.ServerID, cmd any) error {
	r := t.node.Load().raft
	if err := t.checkSender(r, from, cmd); err != nil {
		return t.refuse(refusedSender, from, err)
	}
	if err := checkTerm(r.CurrentTerm(), cmd); err != nil {
		return t.refuse(refusedTerm, from, err)
	}
	return t.Admit(from, cmd)
}

// refuse counts and logs a refused message, and returns err. The logger drops repetitions.
func (t *Transport) refuse(reason string, from raft.ServerID, err error) error {
	t.Refused(reason)
	t.log.Warn("refused a message because of its "+reason, "peer", from, "error", err)
	return err
}

// checkSender refuses a message in the name of another node, and messages of nodes that are not
// members.
//
// This node's configuration may be older than the leader's, so a node that is missing there may be
// the new leader. A deposed leader loses its followers within an election timeout, and so a node
// that has a leader can wait that long: it only accepts messages of members. Without a leader it
// accepts messages of any node that has passed refuseNonMember. Requests for votes always pass:
// raft denies them to nodes that are not members, without a change of its own state, unless
// acceptCandidate applies.
//
// The only member of a cluster has missed no change of members. Another leader is one of the nodes
// that a recovery has left out, and would overwrite the recovered state. This does not hold for a
// joiner: the only member in its configuration may be an earlier node with its id.
func (t *Transport) checkSender(r Raft, from raft.ServerID, cmd any) error {
	h, ok := cmd.(raft.WithRPCHeader)
	if !ok || raft.ServerID(h.GetRPCHeader().ID) != from {
		return fmt.Errorf("refused: node %s sent a message in the name of another node", from)
	}
	_, leader := r.LeaderWithID()
	if leader == from {
		return nil
	}
	servers := r.GetConfiguration().Configuration().Servers
	switch cmd.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return nil
	case *raft.TimeoutNowRequest: // of a leader that this node follows
	default:
		if leader == "" && !t.alone(servers) {
			return nil
		}
	}
	if len(servers) > 0 && !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == from }) {
		return notMember(from)
	}
	return nil
}

// alone reports whether this node is the only member of its cluster; see checkSender.
func (t *Transport) alone(servers []raft.Server) bool {
	return len(servers) == 1 && servers[0].ID == t.self() && !t.Joining()
}

// checkTerm refuses terms that raft must not store. current is this node's term.
func checkTerm(current uint64, cmd any) error {
	term, entry := terms(cmd)
	if entry > term {
		return fmt.Errorf("refused: a message of term %d has an entry of term %d", term, entry)
	}
	return checkStep(current, term)
}

func checkStep(current, term uint64) error {
	if term > current && term-current > maxTermStep {
		return fmt.Errorf("refused: term %d is impossible, this node is in term %d", term, current)
	}
	return nil
}

// terms returns the term of a message, and the highest term of the entries that it has or names.
func terms(cmd any) (term, entry uint64) {
	switch m := cmd.(type) {
	case *raft.AppendEntriesRequest:
		entry = m.PrevLogTerm
		for _, l := range m.Entries {
			entry = max(entry, l.Term)
		}
		return m.Term, entry
	case *raft.InstallSnapshotRequest:
		return m.Term, m.LastLogTerm
	case *raft.RequestVoteRequest:
		return m.Term, m.LastLogTerm
	case *raft.RequestPreVoteRequest:
		return m.Term, m.LastLogTerm
	}
	return 0, 0
}

// checkResponse checks the term in a node's response to a message of term sent: a candidate adopts
// it. err is the error of the exchange.
func (t *Transport) checkResponse(id raft.ServerID, sent, term uint64, err error) error {
	if err != nil {
		return err
	}
	err = checkStep(sent, term)
	if err != nil {
		return t.refuse(refusedTerm, id, err)
	}
	return nil
}
