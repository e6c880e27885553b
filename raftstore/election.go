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
	// maxElectionDoublings bounds the growth of the election timeout after failures.
	maxElectionDoublings = 4
	// joinerSlowdown leaves the cluster time for an election between two of a joiner's own.
	joinerSlowdown = 10
)

// voteTime estimates how long the syncs of an election take on disks like this node's. The last
// sync counts only up to a limit, because it may have waited for a fault that is over.
func (n *node) voteTime() time.Duration {
	return syncsPerElection * max(n.latency.Shortest(), min(n.logs.LastSync(), n.cfg.Election/2))
}

// electionTime bounds an election that meets no fault, such as that of a transfer.
func (n *node) electionTime() time.Duration { return n.cfg.Election/2 + n.voteTime() }

// maxElectionTimeout is the time for an attempt after many have failed.
func (n *node) maxElectionTimeout() time.Duration { return n.cfg.Election << maxElectionDoublings }

// leaderExited is transport.Transport.LeaderExited, also for a node without a transport.
func (n *node) leaderExited() bool { return n.trans != nil && n.trans.LeaderExited() }

// electionTimer adjusts Raft's timeouts, so that an election begins on time, and has enough time to
// finish on slow disks. See raftstore/DESIGN.md, "Elections".
type electionTimer struct {
	*node
	// waitsSince is when this node became a follower with a configuration. Only run uses it.
	waitsSince time.Time

	mu sync.Mutex // guards the fields below, and the timeouts in Raft's configuration
	// leaderless counts the terms that this node has seen since it last had a leader, and term is
	// the last one that it has seen.
	leaderless int
	term       uint64
	termSeen   time.Time // when term began
	slowJoiner bool      // see candidacy.beforeAppend
}

func (e *electionTimer) run() {
	e.waitsSince = time.Now()
	for {
		e.adjust()
		if sleep.For(e.stopping, e.checkContact()) != nil {
			return
		}
	}
}

// checkContact starts an election when it is due, and returns the time until the next check. Raft
// itself checks at random intervals, and can take three times the heartbeat timeout.
func (e *electionTimer) checkContact() time.Duration {
	interval := e.cfg.Heartbeat / 10
	due, ok := e.electionDue()
	if !ok {
		return interval
	}
	if left := time.Until(due); left > 0 {
		return min(left, interval)
	}
	e.wakeRaft()
	return interval
}

// electionDue returns when this follower should campaign if no leader contacts it. The result is
// false during an election, which Raft times itself.
func (e *electionTimer) electionDue() (due time.Time, ok bool) {
	servers := e.servers()
	if len(servers) == 0 || e.raft.State() != raft.Follower {
		e.waitsSince = time.Now()
		return due, false
	}
	contact := e.raft.LastContact()
	// The only member of a restored cluster has no leader to wait for. One that began with an empty
	// disk must wait for the calls of its former cluster; see alone.go.
	if contact.IsZero() && len(servers) == 1 && e.fsm.RestoreIndex() > 0 {
		return e.waitsSince, true
	}
	if contact.IsZero() { // a node that has just started has no leader that might be paused
		return e.waitsSince.Add(e.cfg.Heartbeat * 3 / 4), true
	}
	_, _, hasLeader := e.Leader()
	return contact.Add(e.cfg.Heartbeat), hasLeader || e.leaderExited()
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
			e.leaderless = min(e.leaderless+1, 1+maxElectionDoublings)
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
// this one, so each failed term after the first doubles the configured part of the election
// timeout.
func (e *electionTimer) timeoutsLocked() (heartbeat, election time.Duration) {
	if e.slowJoiner {
		return joinerSlowdown * e.cfg.Heartbeat, joinerSlowdown * e.cfg.Election
	}
	election = e.cfg.Election<<max(e.leaderless-1, 0) + e.voteTime()
	return e.cfg.Heartbeat, min(election, e.maxElectionTimeout())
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
