package raftstore

import (
	"slices"
	"time"

	"github.com/neogan74/konsul/raftstore/internal/staleness"
)

// stalenessSource implements staleness.Node.
type stalenessSource struct{ *leadership }

func (s stalenessSource) TermOf(index uint64) uint64 { return s.logs.TermOf(index) }

// Visible reports whether readers on this node see all entries up to commit.
func (s stalenessSource) Visible(commit uint64) bool {
	if commit > s.raft.CommitIndex() {
		return false // the entries here may not be the committed ones
	}
	index, err := s.logs.LastApplicable(commit, s.db.Published)
	return err == nil && index <= s.db.Published()
}

// AcceptedAt returns the last time at which a majority certainly accepted this node as leader: the
// send time of the heartbeats that it has acknowledged.
func (s stalenessSource) AcceptedAt(now time.Time) (time.Time, bool) {
	voters := s.voters()
	var times []time.Time
	for _, id := range voters {
		if string(id) == s.id.NodeID() {
			times = append(times, now)
		} else if at, ok := s.acks.Last(id); ok {
			times = append(times, at)
		}
	}
	majority := len(voters)/2 + 1
	if len(times) < majority {
		return time.Time{}, false
	}
	slices.SortFunc(times, time.Time.Compare)
	at := times[len(times)-majority]
	if at.After(now) {
		return now, true
	}
	return at, true
}

// KeptUpWithin reports whether this node leads, or has applied all entries that the leader reported
// as committed at some time within limit. The result is an estimate, because the leader's message
// may have been delayed.
func (r *reader) KeptUpWithin(limit time.Duration) bool {
	if r.isLeading() {
		return true
	}
	estimate, _ := r.staleness.Measure()
	return staleness.IsWithin(estimate, limit)
}

// leaderReported is called with the leader's commit index for each message from it.
func (s *Store) leaderReported(commit uint64, at time.Time) {
	s.abstains.Clear()
	s.staleness.NoteMessage(at, commit, s.raft.CurrentTerm())
}
