package raftstore

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
)

const (
	// tickEvery is the longest time between ticks while anything has a deadline. It bounds the
	// cluster time that a change of leader loses.
	tickEvery = time.Second
	// tickGap is the shortest time between ticks that leave nothing due: thousands of
	// deadlines a second share ten ticks.
	tickGap = 100 * time.Millisecond
	// tickRetry and tickRetryMax bound the pause after a tick that failed.
	tickRetry    = 50 * time.Millisecond
	tickRetryMax = time.Second
)

// tickEntry expires the records that are due at the time it is stamped with.
var tickEntry = command.MustEncode(command.Type_TYPE_TICK, &command.Tick{})

// noDeadline is later than every deadline.
const noDeadline = math.MaxInt64

// ticker makes the state machine expire the records that are due, while this node leads. Without
// deadlines it sleeps until the first one is set. One tick is in flight at a time: if it leaves
// something due, the next follows only when it is applied, so that clients' writes fit in between.
type ticker struct {
	*node
	clock  *clusterClock
	leader *leadership
	queue  *proposalQueue

	// horizon is the cluster time until which the ticker sleeps. An earlier deadline wakes it.
	// 0 = it does not sleep.
	horizon atomic.Int64
	wake    chan struct{}
}

func newTicker(n *node, clock *clusterClock, leader *leadership, queue *proposalQueue) *ticker {
	return &ticker{node: n, clock: clock, leader: leader, queue: queue, wake: make(chan struct{}, 1)}
}

// applied is called after entries were applied. It wakes the ticker if there is a deadline
// before the horizon.
func (t *ticker) applied() {
	horizon := t.horizon.Load()
	if horizon == 0 {
		return
	}
	if next, ok := t.fsm.NextDeadline(); !ok || next >= horizon {
		return
	}
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// run proposes ticks until the store stops.
func (t *ticker) run() {
	for t.awaitLeadership() {
		t.runTerm()
	}
}

// awaitLeadership waits until this node leads and is ready; false = the store stops.
func (t *ticker) awaitLeadership() bool {
	for {
		changed := t.leader.LeaderChanges()
		select {
		case <-t.stopping.Done():
			return false
		default:
		}
		if t.leader.IsLeader() {
			return true
		}
		select {
		case <-changed:
		case <-t.stopping.Done():
			return false
		}
	}
}

// runTerm proposes ticks until this node no longer leads.
func (t *ticker) runTerm() {
	term := t.leader.ready()
	last := time.Now() // of the last tick that left nothing due
	var failures int
	for {
		changed := t.leader.LeaderChanges()
		if !t.leads(term) {
			return
		}
		wait, due := t.wait(term, time.Since(last))
		if wait > 0 {
			if !t.sleep(wait, changed) {
				return
			}
			continue
		}
		more, err := t.tick(term, due)
		switch {
		case err != nil:
			failures++
			if !t.sleep(retryPause(failures), changed) {
				return
			}
		case !more:
			last, failures = time.Now(), 0
		}
	}
}

// wait returns the time until the next tick, 0 = now, and the deadline it is for. since is the
// time since the last tick. The horizon is set before the deadlines are read: a deadline set
// in between is seen here or wakes the ticker.
func (t *ticker) wait(term uint64, since time.Duration) (time.Duration, int64) {
	t.horizon.Store(noDeadline)
	next, ok := t.fsm.NextDeadline()
	if !ok {
		return math.MaxInt64, noDeadline
	}
	now, ok := t.clock.at(term)
	if !ok {
		return 0, next // no longer the leader: the caller detects it
	}
	wait := min(max(time.Duration(next-now), tickGap-since), tickEvery-since)
	if wait <= 0 {
		t.horizon.Store(0)
		return 0, next
	}
	t.horizon.Store(now + int64(wait))
	return wait, next
}

// sleep returns after d, or earlier if there may be an earlier deadline or the leader changes;
// false = the store stops.
func (t *ticker) sleep(d time.Duration, changed <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.wake:
	case <-changed:
	case <-t.stopping.Done():
		return false
	}
	return true
}

func retryPause(failures int) time.Duration {
	return min(tickRetry<<min(failures-1, 8), tickRetryMax)
}

// tick proposes one tick and waits until it is applied. It bypasses the proposal queue: it is at
// most one entry, and a burst of writes must not delay expiry.
func (t *ticker) tick(term uint64, due int64) (more bool, err error) {
	defer func() { t.metrics.ticked(err) }()
	if t.disk.belowReserve() {
		return false, t.disk.err()
	}
	if t.queue.isPaused() {
		return false, fmt.Errorf("%w: leadership is being handed over", ErrNotReady)
	}
	// Counted as a proposal, so that Shutdown waits for it.
	t.queue.count.Add(1)
	defer t.queue.count.Add(-1)
	if err := t.usable(); err != nil {
		return false, err
	}
	f := t.raft.Apply(tickEntry, t.cfg.Election)
	if err := await(t.stopping, f); err != nil {
		if !errors.Is(err, raft.ErrNotLeader) && !errors.Is(err, raft.ErrLeadershipLost) {
			t.log.Debug("a tick failed and is tried again", "error", err)
		}
		return false, outcome(err)
	}
	res, ok := f.Response().(*command.Result)
	if !ok || res.Code != command.Result_OK {
		return false, fmt.Errorf("a tick had the result %v", f.Response())
	}
	if now, ok := t.clock.at(term); ok && due <= now && res.Count > 0 {
		t.metrics.late(time.Duration(now - due))
	}
	return res.More, nil
}
