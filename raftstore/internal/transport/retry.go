package transport

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// retryPoll is how often a message that waits checks whether this node still leads.
const retryPoll = 500 * time.Millisecond

// isHeartbeat distinguishes raft's heartbeats from its replication, as raft's own transport
// does.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && r.LeaderCommitIndex == 0
}

// sendWhenUp sends a replication message. If the follower cannot be reached, it waits until a
// heartbeat succeeds and sends the message once more. Raft itself would double its pause after each
// failure, up to 10 s, and leave a follower that is back without entries for that long. A message
// may be sent late or twice: it only repeats entries of this leader's log.
func (t *Transport) sendWhenUp(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	start := time.Now()
	err := t.exchange(id, target, t.withCommit(args), resp)
	if err == nil || !t.waitUp(id, args.Term, start) {
		return err
	}
	if again := t.exchange(id, target, t.withCommit(args), resp); again != nil {
		return errors.Join(err, again)
	}
	return nil
}

// withCommit returns m with the current commit index. A follower that has applied that index
// reports itself as up to date, and m may have waited for that follower for hours.
func (t *Transport) withCommit(m *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r, current := t.node.Load().raft, *m
	commit := r.CommitIndex()
	if r.CurrentTerm() == m.Term { // the commit index of a later term may be about other entries
		current.LeaderCommitIndex = commit
	}
	return &current
}

// waitUp returns true when a heartbeat sent after since has succeeded, and false if this node no
// longer leads or id is not a member.
func (t *Transport) waitUp(id raft.ServerID, term uint64, since time.Time) bool {
	poll := time.NewTicker(retryPoll)
	defer poll.Stop()
	for {
		if !t.maySend(term, id) {
			return false
		}
		at, moved := t.Acks.lastOrNext(id)
		// Raft ignores a newer term in the response to a heartbeat. It steps down only for one in
		// the response to this message.
		if at.After(since) || t.newerTerm.Load() > term {
			return true
		}
		select {
		case <-moved:
		case <-poll.C:
		case <-t.stop:
			return false
		}
	}
}
