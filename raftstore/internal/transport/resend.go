package transport

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// Raft repeats a failed snapshot within 10 s, and reads all of it each time, even if the follower
// is down. This file delays the next attempt. See raftstore/internal/transport/DESIGN.md, "A
// follower that cannot take a snapshot".

// Readiness is a follower's response to the question whether it could take a snapshot now.
type Readiness byte

const (
	// CauseUnknown means that the follower cannot tell, or has not responded.
	CauseUnknown Readiness = iota
	// LacksSpace means that it would refuse the same snapshot again.
	LacksSpace
	// Recovered means that it has restarted, or now has the space that it lacked.
	Recovered
)

// The pause after a first failure is the snapshot's size divided by firstResendRate, in bytes a
// second: 4 s for 1 GiB. Each further failure doubles it, up to maxResendDoublings times, and up to
// maxResendPause.
const (
	firstResendRate    = 256 << 20
	maxResendDoublings = 10
	maxResendPause     = 10 * time.Minute
)

// failures counts the snapshots that have failed in a row for one follower, in one term.
type failures struct {
	term  uint64
	count int
}

// awaitResend returns when the follower responds to heartbeats, and either has recovered or has
// failed for an unknown cause and had its pause. It also returns when this node no longer leads.
func (t *Transport) awaitResend(
	id raft.ServerID, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
) {
	if resp.Term > args.Term {
		return // Raft must see that term to step down
	}
	pauseEnd := time.Now().Add(t.countFailure(id, args))
	for t.waitUp(id, args.Term, time.Now()) {
		if t.newerTerm.Load() > args.Term {
			return // the response to the next attempt shows Raft that term
		}
		readiness := t.askReceiver(id, args.LastLogIndex)
		if readiness == Recovered || (readiness == CauseUnknown && !time.Now().Before(pauseEnd)) {
			return
		}
		select {
		case <-time.After(retryPoll):
		case <-t.stop:
			return
		}
	}
	t.failedSnapshots.Delete(id)
}

// countFailure records a failed snapshot, and returns the pause after it.
func (t *Transport) countFailure(id raft.ServerID, args *raft.InstallSnapshotRequest) time.Duration {
	stored, _ := t.failedSnapshots.Load(id)
	earlier, _ := stored.(failures)
	if earlier.term != args.Term {
		earlier = failures{}
	}
	t.failedSnapshots.Store(id, failures{term: args.Term, count: earlier.count + 1})
	first := time.Duration(float64(args.Size) / firstResendRate * float64(time.Second))
	b := sleep.Backoff{First: first, Limit: maxResendPause}
	return b.At(min(earlier.count, maxResendDoublings))
}

// askReceiver asks a follower at its present address, which may have changed during the wait.
func (t *Transport) askReceiver(id raft.ServerID, snapshotIndex uint64) Readiness {
	members := t.servers()
	i := slices.IndexFunc(members, func(member raft.Server) bool { return member.ID == id })
	if i < 0 || t.AskReceiver == nil {
		return CauseUnknown
	}
	return t.AskReceiver(members[i], snapshotIndex)
}
