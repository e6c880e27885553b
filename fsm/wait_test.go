package fsm_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/testkit"
)

// Blocking reads in a loop see every matching change, and hardly any other, while entries are
// applied.
func TestWaitersMissNothing(t *testing.T) {
	const n = 1200
	for _, ring := range []int{3, 100_000} {
		t.Run(fmt.Sprint(ring), func(t *testing.T) {
			h := newModelLog(t, uint64(ring)+100, n)
			m := fsmtest.New(t)
			m.SetRing(ring, 1<<20)
			m.ApplyIn(h.logs[:n/4], h.sizes(1, 8))
			ctx := testkit.Context(t)
			var wg sync.WaitGroup
			for i := range 3 * len(filters) {
				wg.Go(func() {
					if err := h.waitForAll(ctx, m, filters[i%len(filters)], uint64(i*n/40)); err != nil {
						t.Errorf("%+v: %v", filters[i%len(filters)], err)
					}
				})
			}
			m.ApplyIn(h.logs[n/4:], h.sizes(2, 8))
			wg.Wait()
			if m.Watchers() != 0 {
				t.Errorf("%d watchers left", m.Watchers())
			}
		})
	}
}

// waitForAll acts like a client of blocking reads: it waits for a change above its index, reads,
// and continues with the index of the read.
func (h modelLog) waitForAll(ctx context.Context, m *fsmtest.Machine, f fsm.Filter, index uint64) error {
	for {
		want := h.wanted(f, index)
		if len(want) == 0 {
			return nil
		}
		if err := m.WaitChange(ctx, index, f); err != nil {
			return fmt.Errorf("waiting for %+v after %d: %w", want[0], index, err)
		}
		published := m.DB.Published()
		if want[0].Index > published && !h.deletedPrefix(index, published) {
			return fmt.Errorf("woken after %d at %d, but the next change is at %d", index, published, want[0].Index)
		}
		index = published
	}
}

// deletedPrefix reports whether an entry between two indexes deleted a prefix. That also wakes
// blocking reads of keys that did not exist.
func (h modelLog) deletedPrefix(after, upTo uint64) bool {
	for i := after + 1; i <= upTo; i++ {
		if len(h.model.Deleted[i]) > 0 {
			return true
		}
	}
	return false
}

func TestWaitingEnds(t *testing.T) {
	m := fsmtest.New(t)
	m.Txn(fsmtest.Set("k", "1"))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
	defer cancel()
	if err := m.WaitChange(ctx, 1, fsm.Filter{Key: []byte("k")}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	if err := m.WaitChange(t.Context(), 0, fsm.Filter{Key: []byte("k")}); err != nil {
		t.Errorf("got %v", err)
	}
}
