package raftstore

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/restore"
)

// mayCampaign reports whether this node may ask for votes. A node that cannot store entries may
// not. After a failed append it may try again later: if all nodes had failed, none would
// append and notice that its disk works again. A node with a full disk that still takes
// deletions waits as long, unless the leader asks it to take over: if all disks are full, one
// of them must lead.
func (l *leadership) mayCampaign(asked bool) bool {
	select {
	case <-l.up: // see refuseCopy
	default:
		return false
	}
	if l.duplicateID.Load() || l.Removed() || l.Diverged() != nil || l.disk.belowReserve() {
		return false
	}
	if since, failed := l.logs.FailedAt.Since(); failed && since <= l.cfg.StallTimeout {
		return false
	}
	if asked || !l.disk.belowMinimum() {
		return true
	}
	since, abstains := l.abstains.Since()
	if !abstains {
		l.abstains.Set(time.Now())
	}
	return since > l.cfg.StallTimeout
}

// joinerSlowdown leaves the cluster time for an election between two of a joiner's own.
const joinerSlowdown = 20

var errOldConfiguration = errors.New("this node does not lead before it has caught up with the cluster that it has joined: " +
	"check the network; if all other members are permanently lost, run `konsul cluster recover`")

// beforeAppend stamps the entries that Raft is about to append, or refuses them.
//
// A joiner receives old configurations. In one of them an earlier node with its id may be the only
// voter, and Raft then elects it without a message that mayCampaign could stop. The refusal of the
// term's first entry makes it step down. Each such election raises its term and deposes the real
// leader, so it waits longer from then on; becomeReadable ends that.
func (l *leadership) beforeAppend(entries []*raft.Log) error {
	if entries[0].Type == raft.LogNoop && l.raft.State() == raft.Leader && l.id.Joining() && len(l.voters()) == 1 {
		l.scaleTimeouts(joinerSlowdown)
		return errOldConfiguration
	}
	if err := restore.CheckAppend(l.fsm, entries[0].Index); err != nil {
		return err
	}
	return l.clock.stamp(entries)
}

// scaleTimeouts sets Raft's heartbeat and election timeouts to a multiple of the configured ones.
func (l *leadership) scaleTimeouts(factor int) {
	c := l.raft.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = time.Duration(factor)*l.cfg.Heartbeat, time.Duration(factor)*l.cfg.Election
	if err := l.raft.ReloadConfig(c); err != nil {
		l.log.Warn("cannot change the election timeout", "error", err)
	}
}

// SetDuplicateID records whether another running process uses this node's id. While one does,
// this node asks for no votes.
func (l *leadership) SetDuplicateID(duplicateID bool) { l.duplicateID.Store(duplicateID) }

// checkStall detects an append to the log that hangs. It blocks raft's main goroutine, but
// heartbeats, sent from other goroutines, keep the other members from electing a leader that
// works. So they are muted, and the others elect one.
func (l *leadership) checkStall() {
	took, appending := l.logs.Appending.Since()
	stalled := appending && took > l.cfg.StallTimeout
	if stalled == l.stalled {
		return
	}
	l.stalled = stalled
	if !stalled {
		if l.trans != nil && l.Diverged() == nil {
			l.trans.Unmute()
		}
		l.log.Info("the disk responds again")
		return
	}
	leads := l.raft.State() == raft.Leader
	l.log.Error("appending to the log hangs: check the disk", "for", took, "leader", leads)
	if l.trans != nil && leads && len(l.voters()) > 1 {
		l.trans.Mute()
	}
}
