package fair

import (
	"context"
	"errors"
	"sync"
)

// ErrShare means that a pool is full, and that no larger tenant can yield.
var ErrShare = errors.New("the capacity is exhausted: try again later")

// Pool is a semaphore for short work, which gives each release to the tenant that holds least. Work
// that waits for a client needs a Quota instead. A pool starts no goroutine. It is safe for
// concurrent use.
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
// reached its share gets ErrShare at once. Any other waits for the next release, or gets the
// error of ctx.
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

// Release returns the capacity of a reservation. It does nothing if the reservation was refused or
// released.
func (p *Pool) Release(r *Reservation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held.Remove(r)
	p.queue.Remove(r)
	p.grant()
}

// The callers of the methods below hold mu.

func (p *Pool) sizeOf(r *Reservation) int64 { return min(max(r.Size, 1), p.capacity) }

func (p *Pool) hasFree(size int64) bool { return p.held.Size()+size <= p.capacity }

// withinShare reports whether another tenant is larger than t with size. The reservations of t
// that wait count as held, so that one tenant cannot queue more than the capacity.
func (p *Pool) withinShare(t Tenant, size int64) bool {
	waiting, _ := p.queue.waiting.Held(t)
	_, ok := p.held.Victim(t, waiting+size)
	return ok
}

// grant serves the queue as far as capacity is free.
func (p *Pool) grant() {
	for p.queue.Len() > 0 {
		r := p.queue.Next(&p.held)
		size := p.sizeOf(r)
		if !p.hasFree(size) {
			return
		}
		p.queue.Served(r)
		p.held.Add(r, r.Tenant, size)
		close(r.granted)
	}
}
