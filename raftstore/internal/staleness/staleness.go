// Package staleness measures how old the state of a node may be. Stale reads report that time, and
// may bound it. See "Reads" in raftstore/DESIGN.md.
package staleness

import (
	"sync"
	"time"
)

// Node is the state of Raft and of the engine on a node.
type Node interface {
	// IsLeader reports whether it leads, and has applied everything that earlier leaders committed.
	IsLeader() bool
	// AcceptedAt returns the last time at which a majority accepted it as the leader.
	AcceptedAt(now time.Time) (time.Time, bool)
	CommitIndex() uint64
	// Visible reports whether its readers see all entries up to an index.
	Visible(index uint64) bool
	// TermOf returns the term of an entry; 0 if the log does not have it.
	TermOf(index uint64) uint64
}

// Meter measures the staleness of a node. It is safe for concurrent use.
type Meter struct {
	node      Node
	reported  tracker // from the leader's messages, which may have been delayed
	confirmed tracker // from this node's read index requests, or its own leadership
}

// NewMeter returns a meter that has no samples.
func NewMeter(n Node) *Meter {
	return &Meter{node: n, reported: tracker{node: n}, confirmed: tracker{node: n}}
}

// NoteMessage records the commit index in a message of the leader of term.
func (s *Meter) NoteMessage(received time.Time, commit, term uint64) {
	s.reported.note(sample{at: received, commit: commit, term: term})
}

// NoteReadIndex records a read index that this node has requested.
func (s *Meter) NoteReadIndex(requested time.Time, index uint64) {
	s.confirmed.note(sample{at: requested, commit: index})
}

// NoteLeading records the commit index, if this node leads. Call it periodically, so that a former
// leader has a recent sample.
func (s *Meter) NoteLeading() { s.noteLeading(time.Now()) }

// Measure returns the time since this node's version was the newest; -1 = not known.
//
// Only proven is a bound. On a follower, the estimate is lower if a more recent message of the
// leader says so; but that message may have been delayed, above all if this node was paused.
func (s *Meter) Measure() (estimate, proven time.Duration) {
	proven = s.provenStaleness()
	if s.node.IsLeader() {
		return proven, proven
	}
	reported := s.reported.age()
	if reported < 0 || IsWithin(proven, reported) {
		return proven, proven
	}
	return reported, proven
}

// IsWithin reports whether a staleness is known and at most limit.
func IsWithin(staleness, limit time.Duration) bool { return staleness >= 0 && staleness <= limit }

// provenStaleness is the time since this node's version was certainly the newest; -1 = not known. A
// follower has its proofs from its own read index requests. A leader may be stale, too: it may not
// have applied what it has committed, while a follower has.
func (s *Meter) provenStaleness() time.Duration {
	now := time.Now()
	if m, ok := s.noteLeading(now); ok && s.node.Visible(m.commit) {
		return now.Sub(m.at)
	}
	return s.confirmed.age()
}

// noteLeading records and returns the commit index of a leader. It returns false on other nodes,
// and on a new leader, whose commit index may be below that of earlier leaders.
func (s *Meter) noteLeading(now time.Time) (sample, bool) {
	if !s.node.IsLeader() {
		return sample{}, false
	}
	at, ok := s.node.AcceptedAt(now)
	if !ok {
		return sample{}, false
	}
	m := sample{at: at, commit: s.node.CommitIndex()}
	s.confirmed.note(m)
	return m, true
}

// tracker records the commit index at several times, so that a node can report since when
// its version may be stale.
type tracker struct {
	node Node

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
func (t *tracker) note(m sample) {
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

func (t *tracker) recentLocked(at time.Time) bool {
	n := len(t.samples)
	return n > 0 && n < maxSamples && at.Sub(t.samples[n-1].at) < sampleEvery
}

// advanceLocked drops the samples whose commit index is visible here.
func (t *tracker) advanceLocked() {
	for len(t.samples) > 0 && t.node.Visible(t.samples[0].commit) {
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
func (t *tracker) counts(m sample) bool {
	if m.term == 0 {
		return true
	}
	term := t.node.TermOf(m.commit)
	return term == m.term || term == 0
}

// age is how long ago this node's version was the newest; -1 = not known.
func (t *tracker) age() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.advanceLocked()
	if t.newestAt.IsZero() {
		return -1
	}
	return time.Since(t.newestAt)
}
