package fair

import (
	"context"
	"errors"
	"sync"
)

// ErrShare means that a pool is full, and that the tenant has reached its share of it.
var ErrShare = errors.New("the capacity is exhausted, and the caller has used its share")

// Pool is a semaphore that is fair to tenants. It starts no goroutine. It is safe for concurrent
// use.
type Pool struct {
	capacity int64

	mu    sync.Mutex
	held  Set[*Reservation]
	queue Queue[*Reservation]
}

// Reservation is a part of a pool's capacity. It must not be changed or copied from Take or Wait
// until Release; then it can be used again.
type Reservation struct {
	Tenant Tenant
	// Size is the amount, in the pool's unit. 0 counts as 1. A size above the capacity counts as
	// the capacity, so that the reservation can succeed.
	Size int64
	// Revoke ends the holder's work, because its capacity has just passed to a smaller tenant. Set
	// it for work that can last, such as a watch. Without it, smaller tenants wait for Release. It
	// runs under the pool's lock, so it must not block or use the pool, and never runs after
	// Release.
	Revoke func()

	granted chan struct{} // closed when a waiting reservation gets its capacity
}

// NewPool returns a pool of which nothing is taken. The capacity must be positive.
func NewPool(capacity int64) *Pool { return &Pool{capacity: capacity} }

// Used returns how much of the capacity is taken.
func (p *Pool) Used() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held.Size()
}

// Take takes the capacity of a reservation, until Release. If the pool is full, a tenant that has
// reached its share gets ErrShare at once. For any other tenant, Take revokes the newest
// reservation of the largest one. If that reservation has no Revoke, Take waits for the next
// release, or returns the error of ctx.
func (p *Pool) Take(ctx context.Context, r *Reservation) error { return p.take(ctx, r, true) }

// Wait is like Take, but a tenant that has reached its share waits behind the smaller ones. The
// caller must bound the number of goroutines that wait. The only error is that of ctx.
func (p *Pool) Wait(ctx context.Context, r *Reservation) error { return p.take(ctx, r, false) }

func (p *Pool) take(ctx context.Context, r *Reservation, mayRefuse bool) error {
	queued, err := p.enter(r, mayRefuse)
	if !queued {
		return err
	}
	select {
	case <-r.granted:
		return nil
	case <-ctx.Done():
		p.Release(r)
		return ctx.Err()
	}
}

// enter grants, refuses or queues a reservation.
func (p *Pool) enter(r *Reservation, mayRefuse bool) (queued bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := p.sizeOf(r)
	if p.queue.Len() == 0 && p.hasFree(size) {
		p.held.Add(r, r.Tenant, size)
		return false, nil
	}
	if mayRefuse && !p.withinShare(r.Tenant, size) {
		return false, ErrShare
	}
	r.granted = make(chan struct{})
	p.queue.Push(r, r.Tenant, size)
	p.grant()
	return p.queue.Has(r), nil
}

// Release returns the capacity of a reservation. It does nothing if the reservation was refused,
// revoked or released.
func (p *Pool) Release(r *Reservation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held.Remove(r)
	p.queue.Remove(r)
	p.grant()
}

// Shrink returns the part of a reservation above size. It does nothing unless the reservation is
// held.
func (p *Pool) Shrink(r *Reservation, size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.held.Has(r) {
		return
	}
	before := p.sizeOf(r)
	r.Size = min(r.Size, size)
	p.held.Add(r, r.Tenant, p.sizeOf(r)-before)
	p.grant()
}

// AllowRevoke sets Reservation.Revoke, for work that has not ended as soon as it usually does.
func (p *Pool) AllowRevoke(r *Reservation, revoke func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.Revoke = revoke
	p.grant()
}

// The callers of the methods below hold mu.

func (p *Pool) sizeOf(r *Reservation) int64 { return min(max(r.Size, 1), p.capacity) }

func (p *Pool) hasFree(size int64) bool { return p.held.Size()+size <= p.capacity }

// withinShare reports whether t may take size from a larger tenant. The reservations of t that wait
// count as held, so that one tenant cannot queue more than the capacity.
func (p *Pool) withinShare(t Tenant, size int64) bool {
	waiting, _ := p.queue.waiting.Held(t)
	_, ok := p.held.Victim(t, waiting+size)
	return ok
}

// grant serves the queue as far as capacity is free or can be revoked.
func (p *Pool) grant() {
	for p.queue.Len() > 0 {
		r := p.queue.Next(&p.held)
		size := p.sizeOf(r)
		p.revokeFor(r.Tenant, size)
		if !p.hasFree(size) {
			return
		}
		p.queue.Served(r)
		p.held.Add(r, r.Tenant, size)
		close(r.granted)
	}
}

// revokeFor revokes reservations of larger tenants until size is free. It chooses the newest
// reservation, which has done the least work.
func (p *Pool) revokeFor(t Tenant, size int64) {
	for !p.hasFree(size) {
		victim, ok := p.held.Victim(t, size)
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
