package clustertime

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	// tickEvery is the longest time between ticks while anything has a deadline. The ticks keep
	// the clock running, and bound the cluster time that a change of leader loses.
	tickEvery = time.Second
	// minTickPause is the shortest time between ticks that leave nothing due: thousands of
	// deadlines a second share ten ticks.
	minTickPause = 100 * time.Millisecond
	// tickRetry and tickRetryMax bound the pause after a tick that failed.
	tickRetry    = 50 * time.Millisecond
	tickRetryMax = time.Second
)

// noDeadline is later than every deadline.
const noDeadline = math.MaxInt64

// TickerOptions are the parts of a node that a Ticker uses.
type TickerOptions struct {
	Clock *Clock
	// NextDeadline returns the earliest deadline in the state, in cluster time, if there is one.
	NextDeadline func() (int64, bool)
	// Propose proposes one tick for the deadline due, and waits until it is applied. more means
	// that the tick has left records that are due.
	Propose func(term uint64, due int64) (more bool, err error)

	// IsLeader reports whether this node leads and has applied an entry of its term. ReadyTerm
	// returns that term, and Leads reports whether the node still leads in it.
	IsLeader  func() bool
	ReadyTerm func() uint64
	Leads     func(term uint64) bool
	// LeaderChanges returns a channel that is closed at the next change of the leader.
	LeaderChanges func() <-chan struct{}
	// Stop ends Run when it is closed.
	Stop <-chan struct{}
}

// Ticker makes the state machine expire the records that are due, while this node leads. Without
// deadlines it sleeps until the first one is set. One tick is in flight at a time: if it leaves
// something due, the next follows only when it is applied, so that clients' writes fit in between.
type Ticker struct {
	TickerOptions

	// wakeAt is the cluster time until which the ticker sleeps. An earlier deadline wakes it.
	// 0 = it does not sleep.
	wakeAt atomic.Int64
	wake   chan struct{}
}

// NewTicker returns a Ticker that does nothing before Run.
func NewTicker(o TickerOptions) *Ticker {
	return &Ticker{TickerOptions: o, wake: make(chan struct{}, 1)}
}

// Applied is called after entries were applied. It wakes the ticker if there is a deadline
// before wakeAt.
func (t *Ticker) Applied() {
	wakeAt := t.wakeAt.Load()
	if wakeAt == 0 {
		return
	}
	if next, ok := t.NextDeadline(); !ok || next >= wakeAt {
		return
	}
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// Run proposes ticks until Stop is closed.
func (t *Ticker) Run() {
	for t.awaitLeadership() {
		t.runTerm()
	}
}

// awaitLeadership waits until this node leads and is ready; false = the store stops.
func (t *Ticker) awaitLeadership() bool {
	for {
		changed := t.LeaderChanges()
		select {
		case <-t.Stop:
			return false
		default:
		}
		if t.IsLeader() {
			return true
		}
		select {
		case <-changed:
		case <-t.Stop:
			return false
		}
	}
}

// runTerm proposes ticks until this node no longer leads.
func (t *Ticker) runTerm() {
	term := t.ReadyTerm()
	// last is when the last tick that left nothing due was proposed. Counting from its end would
	// add the latency of slow disks to tickEvery, and the clock would stop between ticks.
	last := time.Now()
	var failures int
	for {
		changed := t.LeaderChanges()
		if !t.Leads(term) {
			return
		}
		wait, due := t.wait(term, time.Since(last))
		if wait > 0 {
			if !t.sleep(wait, changed) {
				return
			}
			continue
		}
		proposed := time.Now()
		more, err := t.Propose(term, due)
		switch {
		case err != nil:
			failures++
			if !t.sleep(retryPause(failures), changed) {
				return
			}
		case !more:
			last = proposed
			failures = 0
		}
	}
}

// wait returns the time until the next tick, 0 = now, and the deadline it is for. since is the
// time since the last tick. wakeAt is set before the deadlines are read: a deadline set
// in between is seen here or wakes the ticker.
func (t *Ticker) wait(term uint64, since time.Duration) (time.Duration, int64) {
	t.wakeAt.Store(noDeadline)
	next, ok := t.NextDeadline()
	if !ok {
		return math.MaxInt64, noDeadline
	}
	now, ok := t.Clock.At(term)
	if !ok {
		return 0, next // no longer the leader: the caller detects it
	}
	wait := time.Duration(next - now)
	wait = max(wait, minTickPause-since) // close deadlines share a tick
	wait = min(wait, tickEvery-since)    // a distant deadline needs ticks that record the time
	if wait <= 0 {
		t.wakeAt.Store(0)
		return 0, next
	}
	t.wakeAt.Store(now + int64(wait))
	return wait, next
}

// sleep returns after d, or earlier if there may be an earlier deadline or the leader changes;
// false = the store stops.
func (t *Ticker) sleep(d time.Duration, changed <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.wake:
	case <-changed:
	case <-t.Stop:
		return false
	}
	return true
}

func retryPause(failures int) time.Duration {
	b := sleep.Backoff{First: tickRetry, Limit: tickRetryMax}
	return b.At(failures - 1)
}
