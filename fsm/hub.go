package fsm

import (
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// hub connects applying and watching: it has the ring of recent changes and the
// watchers that wait for more. The applying goroutine takes the lock to append
// changes and wake watchers; watchers take it for reading, for a bounded number
// of slots at a time.
type hub struct {
	db *mvcc.DB
	// pages and readAhead limit the subscriptions that read the history; see catchup.go.
	pages, readAhead *semaphore.Weighted

	mu     sync.RWMutex
	ring   ring
	reg    registry
	closed error // not nil: no new watchers
	// oldest is the index at which the state was last replaced. Watchers cannot
	// start before it, even if the new state's history goes back further: its older
	// versions never existed in this cluster.
	oldest uint64
}

// newHub starts with an empty ring at a published index. Older changes are read
// from the engine's history.
func newHub(db *mvcc.DB, at uint64) *hub {
	return &hub{db: db, ring: newRing(at), reg: newRegistry(), pages: semaphore.NewWeighted(maxPagesBytes), readAhead: semaphore.NewWeighted(maxReadAhead)}
}

// emit takes the changes of a batch that ends at last and is in the engine and
// published. It returns how many were new events.
func (h *hub) emit(changes []mvcc.Change, last uint64) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	added := h.ring.append(changes, last)
	if h.reg.count > 0 {
		for _, s := range added {
			if s.change.Prefix {
				h.reg.notifyAll(&s.change)
				continue
			}
			h.reg.notify(s.change.Key, s.change.Index)
		}
	}
	n := len(added)
	h.ring.evict()
	return n
}

// suspend ends every watcher before the state is replaced, and refuses new ones
// until resume: they could take the new state's history for the continuation of
// the old one's.
func (h *hub) suspend() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reg.failAll(ErrReset)
	if h.closed == nil {
		h.closed = ErrReset
	}
}

// resume starts again with an empty ring at an index of the new state.
func (h *hub) resume(at uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fresh := newRing(at)
	fresh.maxEvents, fresh.maxBytes = h.ring.maxEvents, h.ring.maxBytes
	h.ring, h.oldest = fresh, at
	if errors.Is(h.closed, ErrReset) {
		h.closed = nil
	}
}

func (h *hub) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = ErrClosed
	h.reg.failAll(ErrClosed)
}

// watch registers a watcher that has seen everything up to from. It starts as
// pending if there are later changes. wake has a capacity of 1; the watchers of one
// goroutine may share it.
func (h *hub) watch(t target, from uint64, wake chan struct{}) (*watcher, error) {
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
	h.reg.add(w)
	return w, nil
}

func (h *hub) unwatch(w *watcher, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reg.remove(w)
	w.fail(err)
}

func (h *hub) watchers() int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.reg.count
}

// reaches reports whether the ring has every change after index.
func (h *hub) reaches(index uint64) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return index >= h.ring.base
}
