package raftstore

import (
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

// Every write and every tick waits for the batches in flight, so they must be short. The limits of
// entries and of time apply to all of them together.
const (
	// maxBatchBytes ends a batch. Its last proposal may exceed the bound. A small write waits for
	// two batches of a neighbour's large values, so 0.2 s if the node stores 10 MiB a second.
	maxBatchBytes = 1 << 20
	// maxFlightBytes in flight let no further batch follow. Only a distant leader gets there, and
	// only while its batches wait for the network: the window closes when they wait for each other.
	maxFlightBytes = 4 << 20
	// batchApplyTime is how long applying a batch should take at most.
	batchApplyTime = 100 * time.Millisecond
	// minBatch is the lowest limit of a batch, so that proposals share a sync of the log even if
	// the engine is slow.
	minBatch = 16
)

// load is the size of some proposals.
type load struct{ proposals, bytes int }

func (l *load) add(proposals []*proposal) {
	l.proposals += len(proposals)
	for _, p := range proposals {
		l.bytes += len(p.data)
	}
}

func (l *load) remove(proposals []*proposal) {
	l.proposals -= len(proposals)
	for _, p := range proposals {
		l.bytes -= len(p.data)
	}
}

// backlog has the proposals that wait for a batch. Usually they all fit into the next one, and keep
// their order of arrival. Otherwise their tenants share each batch equally, and only the proposals
// of one tenant keep their order. It is not safe for concurrent use.
type backlog struct {
	// limit bounds the proposals in flight. It is at most maxLimit.
	limit, maxLimit int

	// arrived has the newest proposals, and arrivedBytes their size. They move to byTenant only if
	// there is something to share, so that the usual write does not pay for the accounting.
	arrived      []*proposal
	arrivedBytes int
	byTenant     fair.Queue[*proposal]
}

func (b *backlog) len() int { return len(b.arrived) + b.byTenant.Len() }

func (b *backlog) add(p *proposal) {
	b.arrived = append(b.arrived, p)
	b.arrivedBytes += len(p.data)
}

// mayFollow reports whether a batch may follow those in flight. It must be able to take all
// proposals or half of the limit, so that an overload does not lead to small batches.
func (b *backlog) mayFollow(inFlight load) bool {
	return b.limit-inFlight.proposals >= min(b.len(), (b.limit+1)/2) && inFlight.bytes < maxFlightBytes
}

// takeBatch removes and returns the proposals of the next batch. If any are in flight, mayFollow
// must have allowed it.
func (b *backlog) takeBatch(inFlight load) []*proposal {
	limit := b.limit - inFlight.proposals
	if b.byTenant.Len() == 0 && len(b.arrived) <= limit && b.arrivedBytes <= maxBatchBytes {
		batch := slices.Clone(b.arrived)
		b.clearArrived()
		return batch
	}
	b.sortByTenant()
	var batch []*proposal
	var shares fair.Set[*proposal]
	bytes := 0
	for b.byTenant.Len() > 0 && len(batch) < limit && bytes < maxBatchBytes {
		p := b.byTenant.Next(&shares)
		b.byTenant.Served(p)
		shares.Add(p, p.tenant, p.weight())
		batch = append(batch, p)
		bytes += len(p.data)
	}
	return batch
}

// takeVictim removes and returns the proposal to evict for p. It returns nil if the tenant of p
// has reached its share.
func (b *backlog) takeVictim(p *proposal) *proposal {
	b.sortByTenant()
	victim, ok := b.byTenant.Victim(p.tenant, p.weight())
	if !ok {
		return nil
	}
	b.byTenant.Remove(victim)
	return victim
}

// applied adapts the limit to the time that applying a batch of size proposals took. Bytes do not
// predict that time: a transaction of 10 KiB can write a thousand keys.
func (b *backlog) applied(size int, took time.Duration) {
	switch {
	case took > batchApplyTime:
		b.limit = max(int(time.Duration(size)*batchApplyTime/took), minBatch)
	case took < batchApplyTime/2 && size >= b.limit:
		b.limit *= 2
	}
	b.limit = min(b.limit, b.maxLimit)
}

func (b *backlog) sortByTenant() {
	for _, p := range b.arrived {
		b.byTenant.Push(p, p.tenant, p.weight())
	}
	b.clearArrived()
}

func (b *backlog) clearArrived() {
	clear(b.arrived)
	b.arrived = b.arrived[:0]
	b.arrivedBytes = 0
}

// weight is how much a proposal counts for its tenant's share. Small ones count equally, because
// their number is what fills the queue.
func (p *proposal) weight() int64 { return int64(max(len(p.data), smallProposal)) }
