package watch

import (
	"context"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// ErrUnsearched is a part of the error of WaitChange if its context ends before it has searched the
// history. A record may have changed in that case.
var ErrUnsearched = errors.New("the search of the history did not complete")

// WaitChange waits until a record that matches one of the filters changes at an index above after.
// Blocking reads use it. It also returns nil if the state was replaced, if the history no longer
// reaches back to after, or if the deletion of a prefix covers a watched key that did not exist. So
// the caller must read again in any case. While the state is being replaced, it continues to wait.
//
// It returns the errors of ctx and of the engine, and the error passed to Hub.Close.
func (h *Hub) WaitChange(ctx context.Context, after uint64, filters ...Filter) error {
	wake := make(chan struct{}, 1)
	for _, filter := range filters {
		// Register before searching, so that a change in between is found twice and
		// never missed.
		w, err := h.watch(filter.target(), after, wake)
		if errors.Is(err, mvcc.ErrCompacted) {
			return nil // the state was replaced after that index
		}
		if err != nil {
			return err
		}
		defer h.unwatch(w, ErrUnsubscribed)
		changed, err := h.changedSince(ctx, w, after)
		if err != nil || changed {
			return err
		}
	}
	select {
	case <-wake:
		return h.waitErr()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// watch registers the watcher of a blocking read. Unlike a subscription, it may start before the
// history, because the version of a key can show that it has not changed.
func (h *Hub) watch(t target, after uint64, wake chan struct{}) (*watcher, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed != nil {
		return nil, h.closed
	}
	if after < h.restored && !h.suspended { // until Resume, the caller would read the old state again
		return nil, &mvcc.CompactedError{Oldest: h.restored}
	}
	return h.register(t, after, wake), nil
}

// changedSince reports whether the watcher's target has changed since index
// after. It searches the ring if that reaches back far enough, else the engine.
// Later changes wake the watcher.
func (h *Hub) changedSince(ctx context.Context, w *watcher, after uint64) (bool, error) {
	known, changed := h.arm(w)
	if known {
		return changed, nil
	}
	changed, err := h.db.ChangedSince(ctx, w.stored, w.exact, after)
	switch {
	case errors.Is(err, mvcc.ErrCompacted):
		return true, nil // the history is gone, so the caller reads again
	case err != nil && errors.Is(err, ctx.Err()):
		return false, fmt.Errorf("%w: %w", ErrUnsearched, err)
	case err != nil:
		return false, fmt.Errorf("searching the history: %w", err)
	}
	return changed, nil
}

// arm makes changes after the ring's last index wake the watcher. known reports
// whether the ring reaches back to its cursor, and changed whether the ring has
// a change for it.
func (h *Hub) arm(w *watcher) (known, changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.err != nil || !w.pending {
		return true, w.err != nil
	}
	known = w.cursor >= h.ring.base
	if known {
		for _, s := range h.ring.after(w.cursor) {
			if w.affectedBy(&s.change) {
				return true, true
			}
		}
	}
	w.pending = false
	return known, false
}

// waitErr returns the error passed to Close. After a change or a replacement of the state it
// returns nil, and the caller reads again.
func (h *Hub) waitErr() error {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.closed
}
