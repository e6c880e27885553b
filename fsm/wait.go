package fsm

import (
	"context"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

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
