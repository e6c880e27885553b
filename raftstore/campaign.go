package raftstore

import (
	"time"

	"github.com/hashicorp/raft"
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
	if l.displaced.Load() || l.disk.belowReserve() {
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

// SetDisplaced records whether another running process uses this node's id. While one does,
// this node asks for no votes.
func (l *leadership) SetDisplaced(displaced bool) { l.displaced.Store(displaced) }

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
		if l.trans != nil {
			l.trans.Unmute()
		}
		l.log.Info("the disk answers again")
		return
	}
	leads := l.raft.State() == raft.Leader
	l.log.Error("appending to the log hangs: is the disk in trouble?", "for", took, "leader", leads)
	if l.trans != nil && leads && len(l.voters()) > 1 {
		l.trans.Mute()
	}
}
