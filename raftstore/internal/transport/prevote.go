package transport

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file keeps candidates from splitting the votes, which costs a further election. See
// DESIGN.md, "One candidate at a time".

var errVoting = errors.New("refused: this node is taking part in another election")

// awaitTurn delays a request for a pre-vote by this node's position among the voters, because the
// followers of a failed leader time out together. The first voter waits, too: a node that has not
// timed out yet would refuse it.
func (t *Transport) awaitTurn(self raft.ServerID) {
	voters := slices.DeleteFunc(slices.Clone(t.servers()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	position := slices.IndexFunc(voters, func(s raft.Server) bool { return s.ID == self })
	// Split votes cost more on a slow disk, so a turn is longer there.
	turn := t.HeartbeatTimeout/(2*maxTurns) + min(t.Log.LastSync(), 2*t.HeartbeatTimeout)/4
	select {
	case <-time.After(time.Duration(position%maxTurns+1) * turn):
	case <-t.stop:
	}
}

// maxTurns is the number of turns. Together they take less than the election timeout.
const maxTurns = 8

// refuseWhileVoting refuses a pre-vote while this node stores a term or a vote. Raft would grant it
// afterwards, and its sender would disrupt an election that is about to succeed.
func (t *Transport) refuseWhileVoting() error {
	if _, storing := t.Log.Stable.Storing.Since(); storing {
		return errVoting
	}
	return nil
}
