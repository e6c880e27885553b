package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

// isLight reports whether a tenant has at most a quarter of what the largest one has. Such a tenant
// is not the reason why a pool is full. The set must not be empty.
func isLight[T comparable](held *fair.Set[T], t fair.Tenant) bool {
	own, largest := held.Compare(t, held.Largest())
	return own <= largest/4
}

// longestStalled returns the item whose client has been stalled for longest, if that exceeds grace.
// The stall of a light tenant counts only after lightGrace.
func longestStalled[T comparable](
	held *fair.Set[T], grace time.Duration, stall func(T) time.Duration,
) (longest T, ok bool) {
	most := grace
	for item := range held.All() {
		stalled := stall(item)
		if stalled > most && isLight(held, held.TenantOf(item)) {
			stalled -= lightGrace
		}
		if stalled > most {
			longest, most = item, stalled
		}
	}
	return longest, most > grace
}

// interrupter lets a pool end the wait of a request that is preempted by a smaller tenant, so that
// its client gets a response. It is safe for concurrent use.
//
// A pool calls interrupt under its own lock, before it forgets the request.
type interrupter struct {
	mu    sync.Mutex
	end   context.CancelCauseFunc // nil while the request does not wait
	cause error                   // nil until interrupt
	// writes is set for a request that may change something, until it has a large response.
	writes atomic.Bool
}

// inWrite reports whether the request may be changing something, outside a wait that can be ended.
func (i *interrupter) inWrite() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.writes.Load() && i.end == nil
}

// interrupt ends the current wait and all later ones. It reports whether the request was waiting.
func (i *interrupter) interrupt(cause error) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.cause = cause
	if i.end == nil {
		return false
	}
	i.end(cause)
	return true
}

// evict interrupts a request that must release its resources now. An interrupt cannot end a request
// that is working, or is blocked on its client. evict then returns true, and the caller must cut
// off the client.
func (i *interrupter) evict(client Client, cause error) (cut bool) {
	wasWaiting := i.interrupt(cause)
	return !wasWaiting || client.awaited()
}

// swap sets the function that ends the current wait, and returns the previous one.
func (i *interrupter) swap(end context.CancelCauseFunc) context.CancelCauseFunc {
	i.mu.Lock()
	defer i.mu.Unlock()
	previous := i.end
	i.end = end
	if end != nil && i.cause != nil {
		end(i.cause)
	}
	return previous
}
