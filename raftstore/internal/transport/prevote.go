package transport

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// This file keeps candidates from splitting the votes, which costs a further election. See
// raftstore/internal/transport/DESIGN.md, "One candidate at a time".

var errVoting = errors.New("refused: this node is taking part in another election")

// awaitTurn waits for this node's next turn to ask for pre-votes, because the followers of a failed
// leader notice the failure together. The candidates take turns in their order, from begin on. The
// first one waits, too: a node that has not noticed the failure yet would refuse it.
func (t *Transport) awaitTurn(begin time.Time, candidates []raft.Server) {
	position := slices.IndexFunc(candidates, func(s raft.Server) bool { return s.ID == t.self() })
	if position < 0 {
		return
	}
	turn := t.turn()
	wait := time.Duration(position%maxTurns+1)*turn - time.Since(begin)
	if wait <= 0 { // the first turn is over
		round := time.Duration(min(len(candidates), maxTurns)) * turn
		wait = round + wait%round
	}
	select {
	case <-time.After(wait):
	case <-t.stop:
	}
}

// turn is the time between two candidates. Split votes cost more on a slow disk, so it is longer
// there.
func (t *Transport) turn() time.Duration {
	return t.HeartbeatTimeout/(4*maxTurns) + min(t.Log.LastSync(), t.HeartbeatTimeout)/4
}

// maxTurns is the number of turns. On a fast disk they take a quarter of the heartbeat timeout.
const maxTurns = 8

// refuseWhileVoting refuses a pre-vote while this node stores a term or a vote. Raft would grant it
// afterwards, and its sender would disrupt an election that is about to succeed.
func (t *Transport) refuseWhileVoting() error {
	if _, storing := t.Log.Stable.Storing.Since(); storing {
		return errVoting
	}
	return nil
}

// reservation is the candidate that this node has last supported after the exit of a leader.
type reservation struct {
	mu        sync.Mutex
	candidate raft.ServerID
	until     time.Time
}

// reservePreVote reserves this node's support for a candidate, which may be this node, for the time
// that it needs to request the votes. It fails while another candidate has that support. So only
// one gets a majority, even if a busy host makes their turns overlap.
func (t *Transport) reservePreVote(candidate raft.ServerID) bool {
	r := &t.reservation
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.candidate != candidate && time.Now().Before(r.until) {
		return false
	}
	r.candidate = candidate
	r.until = time.Now().Add(2*t.turn() + 2*min(t.Log.LastSync(), t.HeartbeatTimeout))
	return true
}

// refuseRival refuses a pre-vote that Raft would grant, if it is reserved for another candidate.
// That applies only after an exit, because only then does a candidate ask again at once.
func (t *Transport) refuseRival(from raft.ServerID, m *raft.RequestPreVoteRequest) error {
	if !t.LeaderExited() {
		return nil
	}
	term, index := t.LastLog()
	isBehind := m.LastLogTerm < term || (m.LastLogTerm == term && m.LastLogIndex < index)
	if isBehind || t.reservePreVote(from) {
		return nil
	}
	return errVoting
}
