package checks

import (
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

const (
	// minSlots and maxSlots bound the size of each lane of a member. hostSlots is that of an agent.
	minSlots, maxSlots, hostSlots = 64, 512, 128
	// slotMemory is the memory for which a run needs one slot.
	slotMemory = 128 << 10
	// slowRun is how long a run may stay in the quick lane.
	slowRun = time.Second
)

// lane is a set of slots that tenants share by the rule of package fair. Unlike with a fair.Pool, a
// task that waits has no goroutine, because there can be 400,000. The runner's lock guards it.
type lane struct {
	slots int64
	// revokes says whether a run of a larger tenant is ended to free its slots. If not, the smaller
	// tenant gets the next slot that is released.
	revokes bool
	running fair.Set[*task]
	waiting fair.Queue[*task]
}

// enqueue makes a task wait for its slots.
func (l *lane) enqueue(t *task) {
	t.lane = l
	l.waiting.Push(t, t.share, t.slots)
	l.serve()
}

// remove removes a task that runs or waits.
func (l *lane) remove(t *task) {
	l.running.Remove(t)
	l.waiting.Remove(t)
	l.serve()
}

// serve starts the tasks that wait, as long as they get their slots.
func (l *lane) serve() {
	for l.waiting.Len() > 0 {
		t := l.waiting.Next(&l.running)
		taken := l.take(t, t.slots)
		if !taken {
			return
		}
		l.waiting.Served(t)
		t.start()
	}
}

// admit is take for a run from another lane. It passes the tasks that wait only if its tenant has
// less than its share.
func (l *lane) admit(t *task, slots int64) bool {
	_, belowShare := l.running.Victim(t.share, slots)
	if l.waiting.Len() > 0 && !belowShare {
		return false
	}
	return l.take(t, slots)
}

// take adds slots to those of a task, and reports whether that was possible without waiting.
func (l *lane) take(t *task, slots int64) bool {
	for l.running.Size()+slots > l.slots {
		largest, ok := l.running.Victim(t.share, slots)
		if !ok || !l.revokes {
			return false
		}
		victim := l.newest(largest)
		l.running.Remove(victim)
		victim.cancel()
	}
	l.running.Add(t, t.share, slots)
	return true
}

// newest returns the run to revoke: the newest one of o, or of another tenant in its group that
// holds as much. Among equal tenants, Victim chooses the one with the oldest run. If each service
// has one run, revoking that would keep all of them from reaching their timeouts.
func (l *lane) newest(o fair.Tenant) *task {
	newest := l.running.Newest(o)
	for t := range l.running.All() {
		if t.share.Group != o.Group || !t.started.After(newest.started) {
			continue
		}
		if ofT, ofO := l.running.Compare(t.share, o); ofT == ofO {
			newest = t
		}
	}
	return newest
}
