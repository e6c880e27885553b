package fsm

import (
	"fmt"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// clock is this node's view of cluster time. Applying an entry never reads it: only the entry's
// stamp and the time in the state matter.
type clock struct {
	mu    sync.Mutex
	state int64     // the time in the state
	stamp int64     // the time of the last applied entry
	seen  time.Time // when stamp was set
}

// applied records the stamp of the last applied entry, and the state's time if an entry has read
// it. Each is 0 if it is not known.
func (c *clock) applied(stamp, state int64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = max(c.state, state)
	if stamp != 0 || c.state > c.stamp {
		// The first stamp after an outage can equal the last one before it, and still resets seen.
		c.stamp, c.seen = max(stamp, c.state), now
	}
}

// loaded continues from the time of a state that has replaced the previous one. A node that has
// missed entries must not keep its own last stamp: a leader may have continued from an earlier time
// since then, and returning to the later one would end the TTLs that were set meanwhile.
func (c *clock) loaded(state int64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = state
	c.stamp, c.seen = state, now
}

// epochOf returns the time on this node's monotonic clock that corresponds to cluster time 0, given
// that the node saw stamp at seen. Outages and delayed entries make it later.
func epochOf(stamp int64, seen time.Time) time.Time { return seen.Add(-time.Duration(stamp)) }

// StateTime returns the cluster time that is stored in the state, in nanoseconds. It is behind
// Clock after entries that do not use the time, such as plain writes.
func (f *FSM) StateTime() int64 {
	f.clock.mu.Lock()
	defer f.clock.mu.Unlock()
	return f.clock.state
}

// Clock returns the cluster time of the last entry that was applied here, in nanoseconds since the
// cluster began, and when this node saw it. It is never before StateTime. A snapshot has no stamps,
// so the time goes back to StateTime when this node installs one, or when a leader that has only a
// snapshot stamps its first entry. The time of a restored backup does not affect it.
func (f *FSM) Clock() (stamp int64, seen time.Time) {
	f.clock.mu.Lock()
	defer f.clock.mu.Unlock()
	return f.clock.stamp, f.clock.seen
}

// ClusterTime estimates the current cluster time with this node's monotonic clock. Use it to show
// the remaining lifetime of a record, never to decide that a record has expired.
func (f *FSM) ClusterTime() int64 {
	stamp, seen := f.Clock()
	return stamp + int64(max(time.Since(seen), 0))
}

// startClock sets the clock from the engine's state, at the start and after the state was replaced.
func (f *FSM) startClock() error {
	view, err := f.db.View()
	if err != nil {
		return fmt.Errorf("reading cluster time: %w", err)
	}
	defer view.Close()
	t, err := view.Time()
	if err != nil {
		return fmt.Errorf("reading cluster time: %w", err)
	}
	f.clock.loaded(t, time.Now())
	reset, err := view.LastReset()
	if err != nil {
		return fmt.Errorf("reading the lock delay of the last restore: %w", err)
	}
	f.locksDelayedUntil.Store(reset.GetLocksDelayedUntil())
	for q := range keys.DueQueues {
		swept, err := view.Swept(q)
		if err != nil {
			return fmt.Errorf("reading cluster time: %w", err)
		}
		f.deadlines[q].restart(swept)
	}
	return nil
}

const (
	// deadlineBudget is how many entries of the index one search reads at most.
	deadlineBudget = 4096
	// deadlineEvery is the shortest time between two searches.
	deadlineEvery = 20 * time.Millisecond
)

// deadlines keeps the earliest deadline of a queue up to date from applied changes. NextDeadline
// has to search only after the earliest deadline was removed; until then next is a lower bound.
type deadlines struct {
	mu sync.Mutex
	// next is a lower bound of all deadlines in the queue.
	next  int64
	known bool // there is a deadline at next
	none  bool // there is no deadline
	// from is the stored key at next where the search continues, if neither known nor none is set.
	from []byte
	// searched is the time of the last search.
	searched time.Time
}

func (d *deadlines) restart(swept int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.from = nil
	d.next = swept
	d.known = false
	d.none = false
	d.searched = time.Time{}
}

// note updates the earliest deadline from the changes of a batch, which are in
// order.
func (d *deadlines) note(q keys.DueQueue, changes []history.Change) {
	locked := false
	for i := range changes {
		c := &changes[i]
		if !q.Has(c.Key) && !c.Prefix {
			continue
		}
		at, _, _ := keys.DueAt(c.Key)
		if !locked {
			d.mu.Lock()
			defer d.mu.Unlock()
			locked = true
		}
		switch {
		case c.Prefix: // the change may have removed deadlines that are not listed
			d.known = false
		case c.Deleted:
			d.known = d.known && at != d.next
		case d.none, at < d.next, at == d.next && !d.known: // a new earliest deadline
			d.next = at
			d.known = true
			d.none = false
			d.from = nil
		}
	}
}

// NextDeadline returns the earliest deadline of the state, in cluster time; false if
// there is none. While it searches for the next deadline it returns a lower bound, so
// a caller that waits for the result is too early, never too late. It reads at most
// 4,096 entries of each queue every 20 ms. Any goroutine may call it.
func (f *FSM) NextDeadline() (next int64, found bool) {
	if until := f.locksDelayedUntil.Load(); until > f.StateTime() {
		next, found = until, true
	}
	for q := range keys.DueQueues {
		at, ok := f.nextDeadlineOf(q)
		if ok && (!found || at < next) {
			next, found = at, true
		}
	}
	return next, found
}

// noteDeadlines updates the earliest deadlines from the changes of a batch.
func (f *FSM) noteDeadlines(changes []history.Change) {
	for q := range keys.DueQueues {
		f.deadlines[q].note(q, changes)
	}
}

func (f *FSM) nextDeadlineOf(q keys.DueQueue) (int64, bool) {
	d := &f.deadlines[q]
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.none:
		return 0, false
	case d.known || time.Since(d.searched) < deadlineEvery:
		return d.next, true
	}
	d.searched = time.Now()
	view, err := f.db.View()
	if err != nil {
		return d.next, true // the engine is closing
	}
	defer view.Close()
	swept, err := view.Swept(q)
	if err == nil && swept >= d.next { // no deadline is left
		d.next, d.from = swept+1, nil
	}
	if d.from == nil {
		d.from = q.From(d.next)
	}
	var found []byte
	if err == nil {
		found, d.from, err = view.NextDue(q, d.from, deadlineBudget)
	}
	switch {
	case err != nil:
		f.log.Warn("cannot find the next deadline", "error", err)
		d.from = nil
	case found != nil:
		d.next, _, d.known = keys.DueAt(found)
	case d.from == nil:
		d.none = true
	default:
		d.next, _, _ = keys.DueAt(d.from)
	}
	return d.next, !d.none
}
