package fair

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// MayGrow is the rule for capacity that cannot be taken back, such as the memory of a response or
// stored records. It reports whether a tenant may take more. held is the amount that the tenant
// would then have, and free the capacity that would remain.
//
// A tenant may hold four times as much as remains. So the largest tenant is refused first, and it
// leaves a quarter of its own amount to smaller ones. The state machine applies this rule, so
// another factor needs a new format of the log.
func MayGrow(held, free int64) bool { return held <= 4*free }

// maxMisses bounds the waiting tenants that one release examines without success. Otherwise a
// queue of n tenants would take n² steps. Each release begins at a random tenant.
const maxMisses = 64

// Quota shares a capacity by MayGrow, and takes nothing back. It starts no goroutine. It is safe
// for concurrent use.
type Quota struct {
	capacity int64

	mu      sync.Mutex
	held    Set[*Claim]
	waiting map[Tenant][]*waiter // the oldest first
}

// waiter is a call of Claim.Add or Claim.AddOptional.
type waiter struct {
	claim    *Claim
	size     int64
	optional bool
	granted  chan struct{}
}

// NewQuota returns a quota of which nothing is taken.
func NewQuota(capacity int64) *Quota {
	return &Quota{capacity: capacity, waiting: make(map[Tenant][]*waiter)}
}

// Used returns how much of the capacity is taken.
func (q *Quota) Used() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.held.Size()
}

// UsedBy returns how much of the capacity a tenant has taken.
func (q *Quota) UsedBy(t Tenant) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	member, _ := q.held.Held(t)
	return member
}

// Claim is the part of a quota that one user holds. It counts for the tenant that has added its
// first amount. It must not be copied after that.
type Claim struct {
	Quota *Quota
	size  atomic.Int64 // changed under Quota.mu
}

// Size returns the amount that the claim has.
func (c *Claim) Size() int64 { return c.size.Load() }

// TryAdd adds size to the claim if the tenant may have it now, and reports whether it has done so.
func (c *Claim) TryAdd(t Tenant, size int64) bool {
	q := c.Quota
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting[t] == nil && q.add(c, t, size)
}

// Add is like TryAdd, but waits behind the tenant's earlier calls until it may have size. Other
// tenants pass it meanwhile. The only error is that of ctx.
func (c *Claim) Add(ctx context.Context, t Tenant, size int64) error {
	return c.Quota.wait(ctx, t, &waiter{claim: c, size: size})
}

// AddOptional is Add for an amount that the caller can do without. It waits only while the tenant
// holds a part of the quota. After that it returns nil, even if it could not add size.
func (c *Claim) AddOptional(ctx context.Context, t Tenant, size int64) error {
	return c.Quota.wait(ctx, t, &waiter{claim: c, size: size, optional: true})
}

// wait queues a call, and returns when it is granted or ctx ends.
func (q *Quota) wait(ctx context.Context, t Tenant, w *waiter) error {
	w.granted = make(chan struct{})
	q.mu.Lock()
	q.waiting[t] = append(q.waiting[t], w)
	q.serve(t)
	q.endOptional(t)
	q.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiting[t], w)
	if i < 0 { // granted at the last moment
		return nil
	}
	q.waiting[t] = slices.Delete(q.waiting[t], i, i+1)
	q.serve(t)
	return ctx.Err()
}

// Release returns the whole claim. It can then be used again.
func (c *Claim) Release() { c.Shrink(0) }

// Shrink returns the part of the claim above size.
func (c *Claim) Shrink(size int64) {
	if c.Size() <= size {
		return
	}
	q := c.Quota
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.Size() <= size { // another goroutine has released it
		return
	}
	c.size.Store(size)
	t := q.held.TenantOf(c)
	if size == 0 {
		q.held.Remove(c)
	} else {
		q.held.Add(c, t, min(size-q.held.sizeOf(c), 0))
	}
	q.serve(t)
	q.endOptional(t)
	misses := 0
	for other := range q.waiting {
		served := q.serve(other)
		if !served {
			misses++
		}
		if misses == maxMisses {
			return
		}
	}
}

// serve grants the waiting calls of a tenant in order, and reports whether it has granted any. The
// caller holds mu.
func (q *Quota) serve(t Tenant) (served bool) {
	for len(q.waiting[t]) > 0 {
		w := q.waiting[t][0]
		added := q.add(w.claim, t, w.size)
		if !added {
			return served
		}
		close(w.granted)
		q.waiting[t] = q.waiting[t][1:]
		served = true
	}
	delete(q.waiting, t)
	return served
}

// endOptional ends the optional calls of a tenant that holds nothing, because they would wait for
// other tenants. The caller holds mu.
func (q *Quota) endOptional(t Tenant) {
	if len(q.waiting[t]) == 0 {
		return
	}
	held, _ := q.held.Held(t)
	if held > 0 {
		return
	}
	for _, w := range q.waiting[t] {
		if w.optional {
			close(w.granted)
		}
	}
	q.waiting[t] = slices.DeleteFunc(q.waiting[t], func(w *waiter) bool { return w.optional })
	q.serve(t)
}

// add applies the rule; service/admission/DESIGN.md explains it. The caller holds mu.
func (q *Quota) add(c *Claim, t Tenant, size int64) bool {
	member, group := q.held.Held(t)
	forOtherGroups := (group - member + 15) / 16
	free := q.capacity - q.held.Size() - forOtherGroups
	counted := size
	if member == 0 && free > q.capacity/20 {
		counted = min(size, max(free*4/5, 1))
	}
	// Without this exception, a quota of slots could never give out its last one.
	takesLastUnit := member == 0 && counted == 1 && free == 1
	if !takesLastUnit && !MayGrow(member+counted, free-counted) {
		return false
	}
	q.held.Add(c, t, counted)
	c.size.Add(size)
	return true
}
