package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

// budget is an amount of memory, in bytes, that requests share. When it is exhausted, it revokes
// the claims of silent clients, and then those of the largest owner. It is no fair.Pool, because
// its claims can grow, and together can exceed its size. It is safe for concurrent use.
type budget struct {
	size int64

	mu   sync.Mutex
	held fair.Set[*claim] // more than size after overdraw and force
	// These have the claims that wait, by priority.
	queue, lowQueue fair.Queue[*claim]
	// toCut has the clients of revoked claims, until unlock.
	toCut []Client
}

// claim is the part of a budget that one request uses. Only one goroutine may take; any may
// release.
type claim struct {
	budget *budget
	client Client
	owner  fair.Owner
	waits  *interrupter // nil if the claim belongs to a connection
	// lowPriority makes the claim wait behind others; see budget.passes.
	lowPriority bool
	// lost means that the claim was revoked, and its request is being ended.
	lost  atomic.Bool
	bytes atomic.Int64 // changed under budget.mu

	// These are guarded by budget.mu.
	since  time.Time     // when it took its first bytes
	forced bool          // it has taken bytes by force, so it is revoked only for silence
	wanted int64         // the bytes for which it waits
	ready  chan struct{} // closed when it has these bytes or is lost
}

// policy says under which condition claim.take succeeds.
type policy int

const (
	// inOrder needs free memory. An empty claim also must not pass those that wait.
	inOrder policy = iota
	// atOnce only needs free memory. It is for a request that fails without it.
	atOnce
	// overdraw is like atOnce, but all claims together may have twice the budget.
	overdraw
	// force always succeeds.
	force
)

// holdGrace is how long the largest owner keeps a claim while a smaller one can wait. Most requests
// end sooner, so a client that is merely busy loses none.
const holdGrace = time.Second

func newBudget(size int64) *budget { return &budget{size: size} }

// used returns the bytes of all claims.
func (b *budget) used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held.Size()
}

// init prepares a new claim for a request of client.
func (c *claim) init(b *budget, client Client, owner fair.Owner) {
	c.budget = b
	c.client = client
	c.owner = owner
}

// setOwner makes the claim count for another owner.
func (c *claim) setOwner(o fair.Owner) {
	c.owner = o
	if c.bytes.Load() == 0 {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.budget.held.Move(c, o)
}

// take adds n bytes to the claim if the policy allows that. It does not wait.
func (c *claim) take(n int64, p policy) bool {
	b := c.budget
	b.mu.Lock()
	defer b.unlock()
	switch p {
	case inOrder:
		if c.bytes.Load() == 0 && !b.isFirst(c) {
			return false
		}
		return b.takeWithin(b.size, c, n, true)
	case atOnce:
		return b.takeWithin(b.size, c, n, false)
	case overdraw:
		return b.takeWithin(2*b.size, c, n, false)
	default: // force
		b.revokeSilent(c, n)
		b.add(c, n)
		c.forced = true
		return true
	}
}

// wait adds n bytes to the claim when others have released enough. It returns false if ctx ends
// first, or if the claim is revoked. That happens to the longest silent client if all claims wait.
func (c *claim) wait(ctx context.Context, n int64) bool {
	b := c.budget
	b.mu.Lock()
	if c.lost.Load() {
		b.unlock()
		return false
	}
	c.wanted = n
	c.ready = make(chan struct{})
	b.queueOf(c).Push(c, c.owner, n)
	b.grant()
	b.unlock()

	// No event says that a grace period has ended, so the waiter polls.
	ticker := time.NewTicker(silenceGrace / 4)
	defer ticker.Stop()
	for {
		select {
		case <-c.ready:
			return !c.lost.Load()
		case <-ticker.C:
			b.mu.Lock()
			b.grant()
			b.unlock()
		case <-ctx.Done():
			return c.giveUp()
		}
	}
}

// giveUp ends a wait early. It reports whether the memory was granted at the last moment.
func (c *claim) giveUp() bool {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	stillWaiting := c.budget.dequeue(c)
	return !stillWaiting && !c.lost.Load()
}

// release returns all bytes of the claim to the budget.
func (c *claim) release() {
	if c.bytes.Load() == 0 {
		return
	}
	b := c.budget
	b.mu.Lock()
	defer b.unlock()
	b.drop(c)
	b.grant()
}

// The callers of the methods below hold mu.

// unlock releases mu, and then cuts off the clients of revoked claims, which can block.
func (b *budget) unlock() {
	clients := b.toCut
	b.toCut = nil
	b.mu.Unlock()
	for _, client := range clients {
		client.Cut()
	}
}

func (b *budget) queueOf(c *claim) *fair.Queue[*claim] {
	if c.lowPriority {
		return &b.lowQueue
	}
	return &b.queue
}

// dequeue removes a claim from its queue, and reports whether it was waiting.
func (b *budget) dequeue(c *claim) bool { return b.queue.Remove(c) || b.lowQueue.Remove(c) }

// grant gives memory to the claims that wait, as far as the budget allows.
func (b *budget) grant() {
	for c := b.next(); c != nil; c = b.next() {
		taken := b.takeWithin(b.size, c, c.wanted, true)
		if !taken {
			return
		}
		b.queueOf(c).Served(c)
		close(c.ready)
	}
}

// next returns the waiting claim that goes first; nil if none waits.
func (b *budget) next() (first *claim) {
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

// isFirst reports whether a new claim would go before all that wait.
func (b *budget) isFirst(c *claim) bool {
	if b.queue.Len() > 0 {
		return false
	}
	low := b.next()
	return low == nil || (!c.lowPriority && b.passes(c, low))
}

// passes reports whether c goes before a waiting claim of low priority. It does, unless its owner
// has more than twice as much. Otherwise a flood of small requests would block all large ones.
func (b *budget) passes(c, low *claim) bool {
	own, other := b.held.Compare(c.owner, low.owner)
	return own <= 2*(other+low.wanted)
}

// takeWithin adds n bytes to c if all claims then have at most limit. To that end it revokes the
// claims of silent clients, and then those of larger owners; see victim.
func (b *budget) takeWithin(limit int64, c *claim, n int64, canWait bool) bool {
	if c.lost.Load() {
		return false
	}
	n = min(n, b.size) // otherwise a request that is larger than the budget could never run
	b.revokeSilent(c, n)
	for b.held.Size()+n > limit {
		victim := b.victim(c.owner, n, canWait)
		if victim == nil {
			return false
		}
		b.revoke(victim)
	}
	b.add(c, n)
	return true
}

// victim returns the oldest claim of the owner that must give way to o; nil if there is none. If o
// can wait, it waits for young claims and for writes in progress. Otherwise such a write is the
// last choice: cutting it off wastes its work, and leaves its outcome unknown.
func (b *budget) victim(o fair.Owner, n int64, canWait bool) *claim {
	larger, ok := b.held.Victim(o, n)
	if !ok {
		return nil
	}
	var write *claim
	for c := range b.held.Of(larger) {
		if c.forced || (canWait && time.Since(c.since) < holdGrace) {
			continue
		}
		if !c.inWrite() {
			return c
		}
		if !canWait {
			write = c
		}
	}
	return write
}

// inWrite reports whether the claim belongs to a write that waits only for the node.
func (c *claim) inWrite() bool { return c.waits != nil && c.waits.inWrite() && !c.client.awaited() }

// revokeSilent revokes the claims of silent clients until n bytes are free or none is left.
func (b *budget) revokeSilent(except *claim, n int64) {
	for b.held.Size()+n > b.size {
		longest, ok := longestSilent(&b.held, 0, func(c *claim) time.Duration {
			if c == except {
				return 0
			}
			return c.client.Silent()
		})
		if !ok {
			return
		}
		b.revoke(longest)
	}
}

func (b *budget) revoke(c *claim) {
	c.lost.Store(true)
	cut := true
	if c.waits != nil {
		cut = c.waits.evict(c.client, errNoMemory)
	}
	wasWaiting := b.dequeue(c)
	if wasWaiting {
		// The request responds with an error now. A cut would come later, and hit that response.
		close(c.ready)
	} else if cut {
		b.toCut = append(b.toCut, c.client)
	}
	b.drop(c)
}

func (b *budget) add(c *claim, n int64) {
	if c.bytes.Load() == 0 {
		c.since = time.Now()
		c.forced = false
	}
	c.bytes.Add(n)
	b.held.Add(c, c.owner, n)
}

// drop returns the bytes of a claim. The caller must not use the claim afterwards: once it has no
// bytes, its ticket can reset it for another request without taking mu.
func (b *budget) drop(c *claim) {
	b.held.Remove(c)
	c.bytes.Store(0)
}
