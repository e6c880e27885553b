package fsm

import (
	"context"
	"errors"
	"fmt"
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
	// pages and readAhead limit the subscriptions that read the history; see subscription.go.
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

// WaitChange waits for a change, after index after, of what one of the filters names. Blocking
// reads use it. It may return nil without such a change: if the state was replaced, if the
// history no longer reaches back, or if a prefix of a watched key was deleted that did not
// exist. So the caller must read again in any case. Errors: of ctx, ErrClosed, of the
// engine.
func (f *FSM) WaitChange(ctx context.Context, after uint64, filters ...Filter) error {
	wake := make(chan struct{}, 1)
	for _, filter := range filters {
		// Register before searching, so that a change in between is found twice and
		// never missed.
		w, err := f.hub.watch(filter.target(), after, wake)
		if errors.Is(err, ErrReset) || errors.Is(err, mvcc.ErrCompacted) {
			return nil // the state is being replaced, or was replaced after that index
		}
		if err != nil {
			return err
		}
		defer f.hub.unwatch(w, ErrUnsubscribed)
		changed, err := f.hub.changedSince(ctx, w, after)
		if err != nil || changed {
			return err
		}
	}
	select {
	case <-wake:
		return f.hub.waitErr()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// changedSince reports whether the watcher's target has changed since index
// after. It searches the ring if that reaches back far enough, else the engine.
// Later changes wake the watcher.
func (h *hub) changedSince(ctx context.Context, w *watcher, after uint64) (bool, error) {
	known, changed := h.arm(w)
	if known {
		return changed, nil
	}
	changed, err := h.db.ChangedSince(ctx, w.stored, w.exact, after)
	switch {
	case errors.Is(err, mvcc.ErrCompacted):
		return true, nil // not known: let the caller read again
	case errors.Is(err, mvcc.ErrFutureIndex):
		return false, nil // this node has not applied it yet
	case err != nil:
		return false, fmt.Errorf("searching the history: %w", err)
	}
	return changed, nil
}

// arm makes changes after the ring's last index wake the watcher. known says
// whether the ring reaches back to its cursor, and changed whether the ring has
// a change for it.
func (h *hub) arm(w *watcher) (known, changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.err != nil || !w.pending {
		return true, w.err != nil
	}
	known = w.cursor >= h.ring.base
	if known {
		for _, s := range h.ring.after(w.cursor) {
			if w.concerns(&s.change) {
				return true, true
			}
		}
	}
	w.pending = false
	return known, false
}

// waitErr returns ErrClosed if that has ended a wait. After a change or a reset it
// returns nil, and the caller reads again.
func (h *hub) waitErr() error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if errors.Is(h.closed, ErrReset) {
		return nil
	}
	return h.closed
}
