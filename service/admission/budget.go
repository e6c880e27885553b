package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

// budget is an amount of memory, in bytes, that requests share. When it is exhausted, it revokes
// the reservations of stalled clients, and then those of the largest tenant. It is not a fair.Pool,
// because its reservations can grow, and together can exceed its size. It is safe for concurrent
// use.
type budget struct {
	size int64

	mu   sync.Mutex
	held fair.Set[*reservation] // more than size after overdraw and force
	// These have the reservations that wait, by priority.
	queue, lowQueue fair.Queue[*reservation]
	// toCut has the clients of revoked reservations, until unlock.
	toCut []Client
}

// reservation is the part of a budget that one request uses. Only one goroutine may take; any may
// release.
type reservation struct {
	budget *budget
	client Client
	tenant fair.Tenant
	waits  *interrupter // nil if the reservation belongs to a connection
	// lowPriority makes the reservation wait behind others; see budget.passes.
	lowPriority bool
	// lost means that the reservation was revoked, and its request is being ended.
	lost  atomic.Bool
	bytes atomic.Int64 // changed under budget.mu

	// These are guarded by budget.mu.
	since  time.Time     // when it took its first bytes
	forced bool          // it has taken bytes by force, so it is revoked only if its client stalls
	wanted int64         // the bytes for which it waits
	ready  chan struct{} // closed when it has these bytes or is lost
}

// policy says under which condition reservation.take succeeds.
type policy int

const (
	// inOrder needs free memory. An empty reservation also must not pass those that wait.
	inOrder policy = iota
	// atOnce only needs free memory. It is for a request that fails without it.
	atOnce
	// overdraw is like atOnce, but all reservations together may have twice the budget.
	overdraw
	// force always succeeds.
	force
)

// holdGrace is how long the largest tenant keeps a reservation while a smaller one can wait. Most
// requests end sooner, so a client that is merely busy loses none.
const holdGrace = time.Second

func newBudget(size int64) *budget { return &budget{size: size} }

// used returns the bytes of all reservations.
func (b *budget) used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held.Size()
}

// init prepares a new reservation for a request of client.
func (r *reservation) init(b *budget, client Client, tenant fair.Tenant) {
	r.budget = b
	r.client = client
	r.tenant = tenant
}

// setTenant makes the reservation count for another tenant.
func (r *reservation) setTenant(t fair.Tenant) {
	r.tenant = t
	if r.bytes.Load() == 0 {
		return
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.budget.held.Move(r, t)
}

// take adds n bytes to the reservation if the policy allows that. It does not wait.
func (r *reservation) take(n int64, p policy) bool {
	b := r.budget
	b.mu.Lock()
	defer b.unlock()
	switch p {
	case inOrder:
		if r.bytes.Load() == 0 && !b.isFirst(r) {
			return false
		}
		return b.takeWithin(b.size, r, n, true)
	case atOnce:
		return b.takeWithin(b.size, r, n, false)
	case overdraw:
		return b.takeWithin(2*b.size, r, n, false)
	default: // force
		b.revokeStalled(r, n)
		b.add(r, n)
		r.forced = true
		return true
	}
}

// wait adds n bytes to the reservation when others have released enough. It returns false if ctx
// ends first, or if the reservation is revoked. That happens to the longest stalled client if all
// reservations wait.
func (r *reservation) wait(ctx context.Context, n int64) bool {
	b := r.budget
	b.mu.Lock()
	if r.lost.Load() {
		b.unlock()
		return false
	}
	r.wanted = n
	r.ready = make(chan struct{})
	b.queueOf(r).Push(r, r.tenant, n)
	b.grant()
	b.unlock()

	// No event says that a grace period has ended, so the waiter polls.
	ticker := time.NewTicker(stallGrace / 4)
	defer ticker.Stop()
	for {
		select {
		case <-r.ready:
			return !r.lost.Load()
		case <-ticker.C:
			b.mu.Lock()
			b.grant()
			b.unlock()
		case <-ctx.Done():
			return r.giveUp()
		}
	}
}

// giveUp ends a wait early. It reports whether the memory was granted at the last moment.
func (r *reservation) giveUp() bool {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	stillWaiting := r.budget.dequeue(r)
	return !stillWaiting && !r.lost.Load()
}

// release returns all bytes of the reservation to the budget.
func (r *reservation) release() {
	if r.bytes.Load() == 0 {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.unlock()
	b.drop(r)
	b.grant()
}

// The callers of the methods below hold mu.

// unlock releases mu, and then cuts off the clients of revoked reservations, which can block.
func (b *budget) unlock() {
	clients := b.toCut
	b.toCut = nil
	b.mu.Unlock()
	for _, client := range clients {
		client.Cut()
	}
}

func (b *budget) queueOf(r *reservation) *fair.Queue[*reservation] {
	if r.lowPriority {
		return &b.lowQueue
	}
	return &b.queue
}

// dequeue removes a reservation from its queue, and reports whether it was waiting.
func (b *budget) dequeue(r *reservation) bool { return b.queue.Remove(r) || b.lowQueue.Remove(r) }

// grant gives memory to the reservations that wait, as far as the budget allows.
func (b *budget) grant() {
	for r := b.next(); r != nil; r = b.next() {
		taken := b.takeWithin(b.size, r, r.wanted, true)
		if !taken {
			return
		}
		b.queueOf(r).Served(r)
		close(r.ready)
	}
}

// next returns the waiting reservation that goes first; nil if none waits.
func (b *budget) next() (first *reservation) {
	if b.queue.Len() > 0 {
		first = b.queue.Next(&b.held)
	}
	if b.lowQueue.Len() > 0 {
		low := b.lowQueue.Next(&b.held)
		if first == nil || !b.passes(first, low) {
			return low
		}
	}
	return first
}

// isFirst reports whether a new reservation would go before all that wait.
func (b *budget) isFirst(r *reservation) bool {
	if b.queue.Len() > 0 {
		return false
	}
	low := b.next()
	return low == nil || (!r.lowPriority && b.passes(r, low))
}

// passes reports whether r goes before a waiting reservation of low priority. It does, unless its
// tenant has more than twice as much. Otherwise a flood of small requests would block all large
// ones.
func (b *budget) passes(r, low *reservation) bool {
	own, other := b.held.Compare(r.tenant, low.tenant)
	return own <= 2*(other+low.wanted)
}

// takeWithin adds n bytes to r if all reservations then have at most limit. To that end it revokes
// the reservations of stalled clients, and then those of larger tenants; see victim.
func (b *budget) takeWithin(limit int64, r *reservation, n int64, canWait bool) bool {
	if r.lost.Load() {
		return false
	}
	n = min(n, b.size) // otherwise a request that is larger than the budget could never run
	b.revokeStalled(r, n)
	for b.held.Size()+n > limit {
		victim := b.victim(r.tenant, n, canWait)
		if victim == nil {
			return false
		}
		b.revoke(victim)
	}
	b.add(r, n)
	return true
}

// victim returns the oldest reservation of the tenant to preempt for t; nil if there is none. If t
// can wait, it waits for young reservations and for writes in progress. Otherwise such a write is
// the last choice: cutting it off wastes its work, and leaves its outcome unknown.
func (b *budget) victim(t fair.Tenant, n int64, canWait bool) *reservation {
	larger, ok := b.held.Victim(t, n)
	if !ok {
		return nil
	}
	var write *reservation
	for r := range b.held.Of(larger) {
		if r.forced || (canWait && time.Since(r.since) < holdGrace) {
			continue
		}
		if !r.inWrite() {
			return r
		}
		if !canWait {
			write = r
		}
	}
	return write
}

// inWrite reports whether the reservation belongs to a write that waits only for the node.
func (r *reservation) inWrite() bool {
	return r.waits != nil && r.waits.inWrite() && !r.client.awaited()
}

// revokeStalled revokes the reservations of stalled clients until n bytes are free or none is left.
func (b *budget) revokeStalled(except *reservation, n int64) {
	for b.held.Size()+n > b.size {
		longest, ok := longestStalled(&b.held, 0, func(r *reservation) time.Duration {
			if r == except {
				return 0
			}
			return r.client.Stalled()
		})
		if !ok {
			return
		}
		b.revoke(longest)
	}
}

func (b *budget) revoke(r *reservation) {
	r.lost.Store(true)
	cut := true
	if r.waits != nil {
		cut = r.waits.evict(r.client, errNoMemory)
	}
	wasWaiting := b.dequeue(r)
	if wasWaiting {
		// The request responds with an error now. A cut would come later, and hit that response.
		close(r.ready)
	} else if cut {
		b.toCut = append(b.toCut, r.client)
	}
	b.drop(r)
}

func (b *budget) add(r *reservation, n int64) {
	if r.bytes.Load() == 0 {
		r.since = time.Now()
		r.forced = false
	}
	r.bytes.Add(n)
	b.held.Add(r, r.tenant, n)
}

// drop returns the bytes of a reservation.
func (b *budget) drop(r *reservation) {
	b.held.Remove(r)
	r.bytes.Store(0)
}
