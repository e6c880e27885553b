package raftstore

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/raftstore/restore"
)

// candidacy keeps this node from becoming the leader while it cannot do that work.
type candidacy struct {
	*node
	timer    *electionTimer
	shortLog *shortLog
	// duplicateID is set by SetDuplicateID.
	duplicateID atomic.Bool
	// steppedDown is when this node last stepped down because it committed nothing.
	steppedDown mono.Instant
	// abstainFor is how long it campaigns only on request after that, as a time.Duration.
	abstainFor atomic.Int64
	// abstains is the time since which this node does not campaign; see mayCampaign.
	abstains mono.Instant
}

// mayCampaign reports whether this node may ask for votes. A node that cannot store entries must
// not lead. After a failed append it may try again later: if all nodes had failed, none would
// append and notice that its disk works again. A node with a full disk that still takes deletions
// waits as long, unless the leader asks it to take over: if all disks are full, one of them must
// lead.
func (c *candidacy) mayCampaign(asked bool) bool {
	if !c.isUp() { // see refuseCopy
		return false
	}
	if c.duplicateID.Load() || c.Removed() || c.Diverged() != nil || c.disk.BelowReserve() || c.appendFailed() {
		return false
	}
	if c.id.LostEngine() && !c.shortLog.mayElect(c.LastLog()) {
		return false
	}
	// A leader that has stepped down often has the longest log, and would be elected again.
	if c.justSteppedDown() || (!asked && c.awaitsSlowElection()) {
		return false
	}
	if asked || !c.disk.BelowMinimum() {
		return true
	}
	since, abstains := c.abstains.Since()
	if !abstains {
		c.abstains.Set(time.Now())
	}
	return since > c.cfg.StallTimeout
}

// justSteppedDown reports whether the others may still be electing this node's successor.
func (c *candidacy) justSteppedDown() bool { return c.steppedDownWithin(2 * c.stallLimit()) }

// awaitsSlowElection extends justSteppedDown; see progressWatch.abstention.
func (c *candidacy) awaitsSlowElection() bool {
	return c.steppedDownWithin(time.Duration(c.abstainFor.Load()))
}

func (c *candidacy) steppedDownWithin(d time.Duration) bool {
	since, ever := c.steppedDown.Since()
	return ever && since < d
}

// appendFailed reports whether the last append to the log has failed, within Config.StallTimeout.
func (n *node) appendFailed() bool {
	since, failed := n.logs.FailedAt.Since()
	return failed && since <= n.cfg.StallTimeout
}

var errOldConfiguration = errors.New("this node does not lead before it has caught up with the cluster that it " +
	"has joined: check the network; if all other members are permanently lost, run `konsul cluster recover`")

// beforeAppend stamps the entries that Raft is about to append, or refuses them.
//
// A node that joins receives old configurations. In one of them an earlier node with its id may be
// the only voter, and Raft then elects it without a message that mayCampaign could stop. The
// refusal of the term's first entry makes it step down. Each such election raises its term and
// deposes the real leader, so it waits longer from then on; becomeReadable ends that.
func (c *candidacy) beforeAppend(entries []*raft.Log) error {
	beginsTerm := entries[0].Type == raft.LogNoop && c.raft.State() == raft.Leader
	if beginsTerm && c.id.Joining() && len(c.voters()) == 1 {
		c.timer.setSlowJoiner(true)
		return errOldConfiguration
	}
	if err := restore.CheckAppend(c.fsm, entries[0].Index); err != nil {
		return err
	}
	return c.stamp(entries)
}

// SetDuplicateID records whether another running process uses this node's id. While one does,
// this node asks for no votes.
func (c *candidacy) SetDuplicateID(duplicateID bool) { c.duplicateID.Store(duplicateID) }
