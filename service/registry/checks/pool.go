package checks

import (
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

const (
	// minSlots and maxSlots bound the size of each pool of a member. hostSlots is that of an agent.
	minSlots, maxSlots, hostSlots = 64, 512, 128
	// slotMemory is the memory for which a run needs one slot.
	slotMemory = 128 << 10
	// slowRun is how long a run may stay in the quick pool.
	slowRun = time.Second
)

// pool is a set of slots that tenants share by the rule of package fair. Unlike with a fair.Pool, a
// task that waits has no goroutine, because there can be 400,000. The runner's lock guards it.
type pool struct {
	slots int64
	// preempts says whether a run of a larger tenant is ended to free its slots. If not, the
	// smaller tenant gets the next slot that is released.
	preempts bool
	running  fair.Set[*task]
	waiting  fair.Queue[*task]
}

// enqueue makes a task wait for its slots.
func (p *pool) enqueue(t *task) {
	t.pool = p
	p.waiting.Push(t, t.share, t.slots)
	p.serve()
}

// remove removes a task that runs or waits.
func (p *pool) remove(t *task) {
	p.running.Remove(t)
	p.waiting.Remove(t)
	p.serve()
}

// serve starts the tasks that wait, as long as they get their slots.
func (p *pool) serve() {
	for p.waiting.Len() > 0 {
		t := p.waiting.Next(&p.running)
		taken := p.take(t, t.slots)
		if !taken {
			return
		}
		p.waiting.Served(t)
		t.start()
	}
}

// admit is take for a run from another pool. It passes the tasks that wait only if its tenant has
// less than its share.
func (p *pool) admit(t *task, slots int64) bool {
	_, belowShare := p.running.Victim(t.share, slots)
	if p.waiting.Len() > 0 && !belowShare {
		return false
	}
	return p.take(t, slots)
}

// take adds slots to those of a task, and reports whether that was possible without waiting.
func (p *pool) take(t *task, slots int64) bool {
	for p.running.Size()+slots > p.slots {
		largest, ok := p.running.Victim(t.share, slots)
		if !ok || !p.preempts {
			return false
		}
		victim := p.newest(largest)
		p.running.Remove(victim)
		victim.cancel()
	}
	p.running.Add(t, t.share, slots)
	return true
}

// newest returns the run to preempt: the newest one of o, or of another tenant in its group that
// holds as much. Among equal tenants, Victim chooses the one with the oldest run. If each service
// has one run, preempting that would keep all of them from reaching their timeouts.
func (p *pool) newest(o fair.Tenant) *task {
	newest := p.running.Newest(o)
	for t := range p.running.All() {
		if t.share.Group != o.Group || !t.started.After(newest.started) {
			continue
		}
		if ofT, ofO := p.running.Compare(t.share, o); ofT == ofO {
			newest = t
		}
	}
	return newest
}
