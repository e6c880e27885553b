package raftstore

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	// syncsPerElection is how many syncs an election waits for: the candidate stores its term and
	// its vote, and then a voter does.
	syncsPerElection = 4
	// maxDoublings bounds the growth of a timeout after failures.
	maxDoublings = 5
	// joinerSlowdown leaves the cluster time for an election between two of a joiner's own.
	joinerSlowdown = 20
)

// voteTime estimates how long the syncs of an election take on disks like this node's. The last
// sync counts only up to a limit, because it may have waited for a fault that is over.
func (n *node) voteTime() time.Duration {
	return syncsPerElection * max(n.latency.Shortest(), min(n.logs.LastSync(), n.cfg.Election))
}

// electionTimeout is the time for the first attempt of an election.
func (n *node) electionTimeout() time.Duration { return n.cfg.Election + n.voteTime() }

// electionTimer adjusts Raft's timeouts, so that an election begins on time, and has enough time to
// finish on slow disks. See DESIGN.md, "Elections".
type electionTimer struct {
	*node

	mu sync.Mutex // guards the fields below, and the timeouts in Raft's configuration
	// leaderless counts the terms that this node has seen since it last had a leader, and term is
	// the last one that it has seen.
	leaderless int
	term       uint64
	termSeen   time.Time // when term began
	slowJoiner bool      // see candidacy.beforeAppend
}

func (e *electionTimer) run() {
	for {
		e.adjust()
		if sleep.For(e.stopping, e.checkContact()) != nil {
			return
		}
	}
}

// checkContact starts an election if the leader has been silent for the heartbeat timeout, and
// returns the time until the next check. Raft itself checks at random intervals, and can take three
// times as long.
func (e *electionTimer) checkContact() time.Duration {
	interval := e.cfg.Heartbeat / 5
	if _, _, known := e.Leader(); !known || e.raft.State() != raft.Follower {
		return interval
	}
	if left := e.cfg.Heartbeat - time.Since(e.raft.LastContact()); left > 0 {
		return min(left, interval)
	}
	e.wakeRaft()
	return interval
}

// wakeRaft makes a follower's Raft check its last contact now, which it does whenever its heartbeat
// timeout decreases.
func (e *electionTimer) wakeRaft() {
	e.mu.Lock()
	defer e.mu.Unlock()
	heartbeat, election := e.timeoutsLocked()
	e.reloadLocked(heartbeat+1, election+1)
	e.reloadLocked(heartbeat, election)
}

// adjust counts the terms without a leader, and gives Raft the resulting timeouts.
func (e *electionTimer) adjust() {
	e.mu.Lock()
	defer e.mu.Unlock()
	term := e.raft.CurrentTerm()
	if term != e.term {
		if e.term != 0 {
			e.leaderless = min(e.leaderless+1, maxDoublings)
		}
		e.term = term
		e.termSeen = time.Now()
	}
	// If several attempts begin no term, they fail for lack of a majority, and not of time.
	_, timeout := e.timeoutsLocked()
	if _, _, known := e.Leader(); known || time.Since(e.termSeen) > 8*timeout {
		e.leaderless = 0
	}
	e.reloadLocked(e.timeoutsLocked())
}

// setSlowJoiner begins or ends the joinerSlowdown.
func (e *electionTimer) setSlowJoiner(slow bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.slowJoiner = slow
	e.reloadLocked(e.timeoutsLocked())
}

// timeoutsLocked returns the timeouts that Raft should have. The other disks may be slower than
// this one, so each failed term doubles the configured part of the election timeout.
func (e *electionTimer) timeoutsLocked() (heartbeat, election time.Duration) {
	if e.slowJoiner {
		return joinerSlowdown * e.cfg.Heartbeat, joinerSlowdown * e.cfg.Election
	}
	election = e.cfg.Election<<e.leaderless + e.voteTime()
	return e.cfg.Heartbeat, min(election, e.cfg.Election<<maxDoublings)
}

// reloadLocked sets Raft's timeouts. The schedule of snapshots changes another field of the same
// configuration. If one change overwrites the other, the next periodic check repeats it.
func (e *electionTimer) reloadLocked(heartbeat, election time.Duration) {
	conf := e.raft.ReloadableConfig()
	if conf.HeartbeatTimeout == heartbeat && conf.ElectionTimeout == election {
		return
	}
	conf.HeartbeatTimeout = heartbeat
	conf.ElectionTimeout = election
	if err := e.raft.ReloadConfig(conf); err != nil {
		e.log.Warn("cannot change the election timeout", "error", err)
	}
}
