package admission

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// budget is an amount of memory, in bytes, that requests share. When it is exhausted, it revokes
// the claims of silent clients, the longest silent first. It is safe for concurrent use.
type budget struct {
	size int64

	mu     sync.Mutex
	free   int64 // negative after overdraw and force
	claims map[*claim]struct{}
	queue  []*waiter // by priority, and then in the order of arrival
}

// claim is the part of a budget that one request uses. Only one goroutine may take; any may
// release.
type claim struct {
	budget *budget
	client Client
	bytes  atomic.Int64 // changed under budget.mu
	// lowPriority makes the claim wait until all others have their memory.
	lowPriority bool
	// lost means that the claim was revoked, and its client is being cut off.
	lost atomic.Bool
}

type waiter struct {
	claim *claim
	bytes int64
	ready chan struct{} // closed when the claim has the bytes or is lost
}

// policy says under which condition claim.take succeeds.
type policy int

const (
	// inOrder needs free memory. An empty claim also must not pass those that wait.
	inOrder policy = iota
	// skipQueue only needs free memory.
	skipQueue
	// overdraw succeeds until all claims together have twice the budget.
	overdraw
	// force always succeeds.
	force
)

func newBudget(size int64) *budget {
	return &budget{size: size, free: size, claims: make(map[*claim]struct{})}
}

// used returns the bytes of all claims.
func (b *budget) used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.size - b.free
}

// reset prepares an empty claim for a request of client.
func (c *claim) reset(b *budget, client Client) {
	c.budget = b
	c.client = client
	c.lowPriority = false
	if c.lost.Load() { // an atomic load is cheaper than a store
		c.lost.Store(false)
	}
}

// take adds n bytes to the claim if the policy allows that. It does not wait.
func (c *claim) take(n int64, p policy) (taken bool) {
	b := c.budget
	var revoked []Client
	b.mu.Lock()
	switch p {
	case inOrder:
		if c.bytes.Load() > 0 || b.position(c) == 0 {
			taken, revoked = b.takeFree(c, n)
		}
	case skipQueue:
		taken, revoked = b.takeFree(c, n)
	case overdraw:
		n = min(n, b.size)
		revoked = b.revokeSilent(c, n)
		taken = b.free+b.size >= n && !c.lost.Load()
		if taken {
			b.add(c, n)
		}
	case force:
		b.add(c, n)
		revoked = b.revokeSilent(c, 0)
		taken = true
	}
	b.mu.Unlock()
	cutAll(revoked)
	return taken
}

// wait adds n bytes to the claim when others have released enough. It returns false if ctx ends
// first, or if the claim is revoked. That happens to the longest silent client if all claims wait.
func (c *claim) wait(ctx context.Context, n int64) bool {
	if c.take(n, inOrder) {
		return true
	}
	b := c.budget
	w := &waiter{claim: c, bytes: n, ready: make(chan struct{})}
	b.mu.Lock()
	b.queue = slices.Insert(b.queue, b.position(c), w)
	b.mu.Unlock()

	// No event says that a client has now been silent for long enough, so the waiter polls.
	ticker := time.NewTicker(silenceGrace / 4)
	defer ticker.Stop()
	for !c.lost.Load() {
		select {
		case <-w.ready:
			return true
		case <-ticker.C:
			b.grant()
		case <-ctx.Done():
			return b.leaveQueue(w)
		}
	}
	return b.leaveQueue(w)
}

// leaveQueue ends a wait early. It reports whether the memory was granted at the last moment.
func (b *budget) leaveQueue(w *waiter) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.queue, w); i >= 0 {
		b.queue = slices.Delete(b.queue, i, i+1)
		return false
	}
	return !w.claim.lost.Load()
}

// release returns all bytes of the claim to the budget.
func (c *claim) release() {
	if c.bytes.Load() == 0 {
		return
	}
	c.budget.mu.Lock()
	c.budget.drop(c)
	c.budget.mu.Unlock()
	c.budget.grant()
}

// grant gives memory to the claims in the queue, as far as the budget allows.
func (b *budget) grant() {
	var revoked []Client
	b.mu.Lock()
	for len(b.queue) > 0 {
		first := b.queue[0]
		taken, more := b.takeFree(first.claim, first.bytes)
		revoked = append(revoked, more...)
		if !taken && !first.claim.lost.Load() {
			break
		}
		b.queue = b.queue[1:]
		close(first.ready)
	}
	b.mu.Unlock()
	cutAll(revoked)
}

func cutAll(clients []Client) {
	for _, c := range clients {
		c.Cut()
	}
}

// The callers of the methods below hold mu. After unlocking, they must cut off the clients whose
// claims were revoked.

// position returns how many waiters would be ahead of c.
func (b *budget) position(c *claim) int {
	firstLow := slices.IndexFunc(b.queue, func(w *waiter) bool { return w.claim.lowPriority })
	if c.lowPriority || firstLow < 0 {
		return len(b.queue)
	}
	return firstLow
}

// takeFree adds n bytes to c if they are free, or can be revoked from silent clients.
func (b *budget) takeFree(c *claim, n int64) (taken bool, revoked []Client) {
	if c.lost.Load() {
		return false, nil
	}
	n = min(n, b.size) // otherwise a request that is larger than the budget could never run
	revoked = b.revokeSilent(c, n)
	if b.free < n {
		return false, revoked
	}
	b.add(c, n)
	return true, revoked
}

func (b *budget) add(c *claim, n int64) {
	b.free -= n
	c.bytes.Add(n)
	b.claims[c] = struct{}{}
}

func (b *budget) drop(c *claim) {
	b.free += c.bytes.Swap(0)
	delete(b.claims, c)
}

// revokeSilent revokes the claims of silent clients, the longest silent first, until n bytes are
// free or no such claim is left.
func (b *budget) revokeSilent(except *claim, n int64) (revoked []Client) {
	for b.free < n {
		var longest *claim
		var most time.Duration
		for c := range b.claims {
			if silent := c.client.Silent(); silent > most && c != except {
				longest, most = c, silent
			}
		}
		if longest == nil {
			break
		}
		longest.lost.Store(true)
		b.drop(longest)
		revoked = append(revoked, longest.client)
	}
	return revoked
}
