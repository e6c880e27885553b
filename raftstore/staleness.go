package raftstore

import (
	"slices"
	"sync"
	"time"
)

// stalenessMeter measures how old this node's state may be. Stale reads report that time, and
// ReadOptions.MaxStale bounds it.
type stalenessMeter struct {
	reported  stalenessTracker // from the leader's messages, which may have been delayed
	confirmed stalenessTracker // from this node's read index requests, or its own leadership

	isLeader    func() bool
	commitIndex func() uint64
	// acceptedAt returns the last time at which a majority accepted this node as the leader.
	acceptedAt func(now time.Time) (time.Time, bool)
}

func newStalenessMeter(n *node, isLeader func() bool) *stalenessMeter {
	return &stalenessMeter{
		reported:    stalenessTracker{visible: n.visible, termOf: n.logs.TermOf},
		confirmed:   stalenessTracker{visible: n.visible, termOf: n.logs.TermOf},
		isLeader:    isLeader,
		commitIndex: n.CommitIndex,
		acceptedAt:  n.acceptedAt,
	}
}

// measure returns the time since this node's version was the newest; -1 = not known.
//
// Only proven is a bound. On a follower, the estimate is lower if a more recent message of the
// leader says so; but that message may have been delayed, above all if this node was paused.
func (s *stalenessMeter) measure() (estimate, proven time.Duration) {
	proven = s.provenStaleness()
	if s.isLeader() {
		return proven, proven
	}
	reported := s.reported.age()
	if reported < 0 || isWithin(proven, reported) {
		return proven, proven
	}
	return reported, proven
}

// isWithin reports whether a staleness is known and at most limit.
func isWithin(staleness, limit time.Duration) bool { return staleness >= 0 && staleness <= limit }

// provenStaleness is the time since this node's version was certainly the newest; -1 = not known. A
// follower has its proofs from its own read index requests. A leader may be stale, too: it may not
// have applied what it has committed, while a follower has.
func (s *stalenessMeter) provenStaleness() time.Duration {
	now := time.Now()
	if m, ok := s.noteLeading(now); ok && s.confirmed.visible(m.commit) {
		return now.Sub(m.at)
	}
	return s.confirmed.age()
}

// noteLeading records and returns the commit index of a leader. It returns false on other nodes,
// and on a new leader, whose commit index may be below that of earlier leaders.
func (s *stalenessMeter) noteLeading(now time.Time) (sample, bool) {
	if !s.isLeader() {
		return sample{}, false
	}
	at, ok := s.acceptedAt(now)
	if !ok {
		return sample{}, false
	}
	m := sample{at: at, commit: s.commitIndex()}
	s.confirmed.note(m)
	return m, true
}

// stalenessTracker records the commit index at several times, so that a node can report since when
// its version may be stale.
type stalenessTracker struct {
	// visible reports whether readers on this node see all entries up to an index.
	visible func(index uint64) bool
	// termOf returns the term of an entry; 0 if the log does not have it.
	termOf func(index uint64) uint64

	mu       sync.Mutex
	samples  []sample // oldest first
	newestAt time.Time
}

// sample says that no entry above commit was committed at a certain time.
type sample struct {
	at     time.Time
	commit uint64
	// term, if not 0, is that of the leader that reported commit. The sample counts only if the
	// entry is of that term: a new leader does not know yet what the earlier ones have committed.
	term uint64
}

const (
	maxSamples  = 64
	sampleEvery = 5 * time.Millisecond
)

// note records that at m.at nothing above m.commit was committed.
func (t *stalenessTracker) note(m sample) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recentLocked(m.at) {
		return
	}
	if len(t.samples) == maxSamples {
		t.advanceLocked()
		if len(t.samples) == maxSamples || t.recentLocked(m.at) {
			return
		}
	}
	t.samples = append(t.samples, m)
}

func (t *stalenessTracker) recentLocked(at time.Time) bool {
	n := len(t.samples)
	return n > 0 && n < maxSamples && at.Sub(t.samples[n-1].at) < sampleEvery
}

// advanceLocked drops the samples whose commit index is visible here.
func (t *stalenessTracker) advanceLocked() {
	for len(t.samples) > 0 && t.visible(t.samples[0].commit) {
		m := t.samples[0]
		if m.at.After(t.newestAt) && t.counts(m) {
			t.newestAt = m.at
		}
		t.samples = append(t.samples[:0], t.samples[1:]...)
	}
}

// counts reports whether the entry of a sample is of the sample's term. After a snapshot from the
// leader the log may lack the entry; the sample counts then, or an idle follower would never be up
// to date.
func (t *stalenessTracker) counts(m sample) bool {
	if m.term == 0 {
		return true
	}
	term := t.termOf(m.commit)
	return term == m.term || term == 0
}

// age is how long ago this node's version was the newest; -1 = not known.
func (t *stalenessTracker) age() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advanceLocked()
	if t.newestAt.IsZero() {
		return -1
	}
	return time.Since(t.newestAt)
}

// visible reports whether readers on this node see all entries up to commit.
func (n *node) visible(commit uint64) bool {
	if commit > n.raft.CommitIndex() {
		return false // the entries here may not be the committed ones
	}
	index, err := n.logs.LastApplicable(commit, n.db.Published)
	return err == nil && index <= n.db.Published()
}

// acceptedAt returns the last time at which a majority certainly accepted this node as leader: the
// send time of the heartbeats that it has acknowledged.
func (n *node) acceptedAt(now time.Time) (time.Time, bool) {
	voters := n.voters()
	var times []time.Time
	for _, id := range voters {
		if string(id) == n.id.NodeID() {
			times = append(times, now)
		} else if at, ok := n.acks.Last(id); ok {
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

// leaderReported is called with the leader's commit index for each message from it.
func (s *Store) leaderReported(commit uint64, at time.Time) {
	s.abstains.Clear()
	s.staleness.reported.note(sample{at: at, commit: commit, term: s.raft.CurrentTerm()})
}
