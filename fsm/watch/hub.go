// Package watch delivers the changes of the state machine to subscriptions and blocking reads.
// Recent changes come from a ring in memory, and older ones from the engine's history.
package watch

import (
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// Hub has the ring of recent changes and the watchers that wait for more. The applying goroutine
// calls Publish, Suspend and Resume, which take the lock for writing. Watchers take it for reading,
// for a bounded number of slots at a time.
type Hub struct {
	db *mvcc.DB
	// pages and readAhead limit the subscriptions that read the history; see catchup.go.
	pages, readAhead *semaphore.Weighted

	mu     sync.RWMutex
	ring   ring
	index  watchIndex
	closed error // not nil: no new watchers
	// oldest is the index at which the state was last replaced. Watchers cannot
	// start before it, even if the new state's history goes back further: its older
	// versions never existed in this cluster.
	oldest uint64
}

// NewHub returns a hub with an empty ring at the engine's published index. Watchers cannot start
// before oldest, which is the index of the last restore, or 0.
func NewHub(db *mvcc.DB, oldest uint64) *Hub {
	return &Hub{
		db:        db,
		pages:     semaphore.NewWeighted(maxPagesBytes),
		readAhead: semaphore.NewWeighted(maxReadAhead),
		ring:      newRing(db.Published()),
		index:     newWatchIndex(),
		oldest:    oldest,
	}
}

// LimitRing sets the bounds of the ring, in events and in bytes of keys and values. Tests make the
// ring small, so that watchers have to read the history.
func (h *Hub) LimitRing(events, bytes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ring.maxEvents, h.ring.maxBytes = events, bytes
}

// Publish appends the changes of a batch that ends at index last, and wakes their watchers. The
// engine must have published last already. Publish returns the number of new events.
func (h *Hub) Publish(changes []mvcc.Change, last uint64) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	added := h.ring.append(changes, last)
	if h.index.count > 0 {
		for _, s := range added {
			if s.change.Prefix {
				h.index.notifyPrefix(&s.change)
				continue
			}
			h.index.notify(s.change.Key, s.change.Index)
		}
	}
	n := len(added)
	h.ring.evict()
	return n
}

// Suspend ends every watcher with ErrReset before the state is replaced. It refuses new watchers
// until Resume, because they could receive events of both states.
func (h *Hub) Suspend() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.index.failAll(ErrReset)
	if h.closed == nil {
		h.closed = ErrReset
	}
}

// Resume starts again with an empty ring at an index of the new state.
func (h *Hub) Resume(at uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fresh := newRing(at)
	fresh.maxEvents, fresh.maxBytes = h.ring.maxEvents, h.ring.maxBytes
	h.ring, h.oldest = fresh, at
	if errors.Is(h.closed, ErrReset) {
		h.closed = nil
	}
}

// Close ends all open and future subscriptions and calls of WaitChange with err.
func (h *Hub) Close(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = err
	h.index.failAll(err)
}

// watch registers a watcher that has seen everything up to from. It starts as
// pending if there are later changes. wake has a capacity of 1; the watchers of one
// goroutine may share it.
func (h *Hub) watch(t target, from uint64, wake chan struct{}) (*watcher, error) {
	w := &watcher{target: t, cursor: from, wake: wake}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed != nil {
		return nil, h.closed
	}
	if from < h.oldest {
		return nil, &mvcc.CompactedError{Oldest: h.oldest}
	}
	w.pending = from < h.ring.last
	h.index.add(w)
	return w, nil
}

func (h *Hub) unwatch(w *watcher, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.index.remove(w)
	w.fail(err)
}

// Watchers returns the number of open subscriptions and of filters that blocking reads wait for.
func (h *Hub) Watchers() int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.index.count
}

// RingBase returns the index after which the ring has every change.
func (h *Hub) RingBase() uint64 {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.ring.base
}
