package fair

import (
	"context"
	"errors"
	"sync"
)

// ErrShare means that a pool is full, and that the owner has reached its share of it.
var ErrShare = errors.New("the capacity is exhausted, and the caller has used its share")

// Pool is a semaphore that is fair to owners. It starts no goroutine. It is safe for concurrent
// use.
type Pool struct {
	capacity int64

	mu    sync.Mutex
	held  Set[*Claim]
	queue Queue[*Claim]
}

// Claim is a part of a pool's capacity. It must not be changed or copied from Take or Wait until
// Release; then it can be used again.
type Claim struct {
	Owner Owner
	// Size is the amount, in the pool's unit. 0 counts as 1. A size above the capacity counts as
	// the capacity, so that the claim can succeed.
	Size int64
	// Revoke ends the holder's work, because its capacity has just passed to a smaller owner. Set
	// it for work that can last, such as a watch. Without it, smaller owners wait for Release. It
	// runs under the pool's lock, so it must not block or use the pool, and never runs after
	// Release.
	Revoke func()

	granted chan struct{} // closed when a waiting claim gets its capacity
}

// NewPool returns a pool of which nothing is taken. The capacity must be positive.
func NewPool(capacity int64) *Pool { return &Pool{capacity: capacity} }

// Used returns how much of the capacity is taken.
func (p *Pool) Used() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held.Size()
}

// Take takes the capacity of a claim, until Release. If the pool is full, an owner that has reached
// its share gets ErrShare at once. For any other owner, Take revokes the newest claim of the
// largest one. If that claim has no Revoke, Take waits for the next release, or returns the error
// of ctx.
func (p *Pool) Take(ctx context.Context, c *Claim) error { return p.take(ctx, c, true) }

// Wait is like Take, but an owner that has reached its share waits behind the smaller ones. The
// caller must bound the number of goroutines that wait. The only error is that of ctx.
func (p *Pool) Wait(ctx context.Context, c *Claim) error { return p.take(ctx, c, false) }

func (p *Pool) take(ctx context.Context, c *Claim, mayRefuse bool) error {
	queued, err := p.enter(c, mayRefuse)
	if !queued {
		return err
	}
	select {
	case <-c.granted:
		return nil
	case <-ctx.Done():
		p.Release(c)
		return ctx.Err()
	}
}

// enter grants, refuses or queues a claim.
func (p *Pool) enter(c *Claim, mayRefuse bool) (queued bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := p.sizeOf(c)
	if p.queue.Len() == 0 && p.hasFree(size) {
		p.held.Add(c, c.Owner, size)
		return false, nil
	}
	if mayRefuse && !p.withinShare(c.Owner, size) {
		return false, ErrShare
	}
	c.granted = make(chan struct{})
	p.queue.Push(c, c.Owner, size)
	p.grant()
	return p.queue.Has(c), nil
}

// Release returns the capacity of a claim. It does nothing if the claim was refused, revoked or
// released.
func (p *Pool) Release(c *Claim) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held.Remove(c)
	p.queue.Remove(c)
	p.grant()
}

// Shrink returns the part of a claim above size. It does nothing unless the claim is held.
func (p *Pool) Shrink(c *Claim, size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.held.Has(c) {
		return
	}
	before := p.sizeOf(c)
	c.Size = min(c.Size, size)
	p.held.Add(c, c.Owner, p.sizeOf(c)-before)
	p.grant()
}

// AllowRevoke sets Claim.Revoke, for work that has not ended as soon as it usually does.
func (p *Pool) AllowRevoke(c *Claim, revoke func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.Revoke = revoke
	p.grant()
}

// The callers of the methods below hold mu.

func (p *Pool) sizeOf(c *Claim) int64 { return min(max(c.Size, 1), p.capacity) }

func (p *Pool) hasFree(size int64) bool { return p.held.Size()+size <= p.capacity }

// withinShare reports whether another owner must give way to o. The claims of o that wait count as
// held, so that one owner cannot queue more than the capacity.
func (p *Pool) withinShare(o Owner, size int64) bool {
	waiting, _ := p.queue.waiting.Held(o)
	_, ok := p.held.Victim(o, waiting+size)
	return ok
}

// grant serves the queue as far as capacity is free or can be revoked.
func (p *Pool) grant() {
	for p.queue.Len() > 0 {
		c := p.queue.Next(&p.held)
		size := p.sizeOf(c)
		p.revokeFor(c.Owner, size)
		if !p.hasFree(size) {
			return
		}
		p.queue.Served(c)
		p.held.Add(c, c.Owner, size)
		close(c.granted)
	}
}

// revokeFor revokes claims of larger owners until size is free. It chooses the newest claim, which
// has done the least work.
func (p *Pool) revokeFor(o Owner, size int64) {
	for !p.hasFree(size) {
		victim, ok := p.held.Victim(o, size)
		if !ok {
			return
		}
		newest := p.held.Newest(victim)
		if newest.Revoke == nil {
			return
		}
		p.held.Remove(newest)
		newest.Revoke()
	}
}
