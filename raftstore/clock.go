package raftstore

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore/internal/clustertime"
	"github.com/neogan74/konsul/raftstore/internal/future"
)

// ClusterTime is approximately the current cluster time, in nanoseconds since the cluster began. It
// is exact on the leader and an estimate elsewhere, which grows even during an outage, while
// cluster time stands still. Use it to show remaining lifetimes, never to decide that something has
// expired: only the log decides that.
func (n *node) ClusterTime() int64 {
	if now, ok := n.clock.At(n.raft.CurrentTerm()); ok && n.raft.State() == raft.Leader {
		applied, _ := n.fsm.Clock()
		return max(now, applied)
	}
	return n.fsm.ClusterTime()
}

// stamp gives the entries that Raft is about to append their cluster time.
func (n *node) stamp(entries []*raft.Log) error {
	if n.raft.State() != raft.Leader {
		return nil // the leader that sent the entries has stamped them
	}
	return n.clock.Stamp(entries)
}

func newTicker(l *leadership) *clustertime.Ticker {
	return clustertime.NewTicker(clustertime.TickerOptions{
		Clock:         l.clock,
		NextDeadline:  l.fsm.NextDeadline,
		Propose:       l.queue.proposeTick,
		IsLeader:      l.IsLeader,
		ReadyTerm:     l.ready,
		Leads:         l.leads,
		LeaderChanges: l.LeaderChanges,
		Stop:          l.stopping.Done(),
	})
}

// tickEntry expires the records that are due at the time it is stamped with.
var tickEntry = command.MustEncode(command.Type_TYPE_TICK, &command.Tick{})

// proposeTick is clustertime.TickerOptions.Propose. A tick bypasses the queued proposals: it is at
// most one entry, and a burst of writes must not delay expiry.
func (q *proposalQueue) proposeTick(term uint64, due int64) (more bool, err error) {
	defer func() { q.metrics.ticked(err) }()
	if err := q.disk.Refusal(); err != nil {
		return false, err
	}
	if q.isPaused() {
		return false, fmt.Errorf("%w: leadership is being handed over", ErrNotReady)
	}
	// Counted as a proposal, so that Shutdown waits for it.
	q.slots.reserveOwn()
	defer q.slots.releaseOwn()
	if err := q.usable(); err != nil {
		return false, err
	}
	f := q.raft.Apply(tickEntry, q.cfg.Election)
	if err := future.Await(q.stopping, f); err != nil {
		if !errors.Is(err, raft.ErrNotLeader) && !errors.Is(err, raft.ErrLeadershipLost) {
			q.log.Debug("a tick failed and is tried again", "error", err)
		}
		return false, outcome(err)
	}
	res, ok := f.Response().(*command.Result)
	if !ok || res.Code != command.Result_OK {
		return false, fmt.Errorf("a tick had the result %v", f.Response())
	}
	if now, ok := q.clock.At(term); ok && due <= now && res.Count > 0 {
		q.metrics.late(time.Duration(now - due))
	}
	if res.More {
		q.db.History().GiveWay(q.stopping)
	}
	return res.More, nil
}
