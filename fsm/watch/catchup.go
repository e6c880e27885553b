package watch

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// Subscriptions share the events of the ring, but each one that reads the history has copies of its
// own. These limits are for all of them together.
const (
	// maxPagesBytes bounds the events that were read from the history and are not consumed yet.
	maxPagesBytes = 96 << 20
	// pageBytes is reserved for one read of the history, until its size is known.
	pageBytes = 12 << 20
	// EventOverhead is the memory of an event besides its key and value, in bytes.
	EventOverhead = 256
	// maxReadAhead is the number of subscriptions that may keep changes beyond their page, a few MB
	// each. The others scan more often.
	maxReadAhead = 16
)

// share is the part of a limit that one subscription holds. Any goroutine may call shrink(0).
type share struct {
	of   *semaphore.Weighted
	held atomic.Int64
}

// shrink releases all but n.
func (s *share) shrink(n int64) {
	if held := s.held.Load(); held > n && s.held.CompareAndSwap(held, n) {
		s.of.Release(held - n)
	}
}

// readPage reads the next changes from the engine, up to index upTo. It waits for memory, which the
// subscription holds until the next call of Next.
func (s *Subscription) readPage(ctx context.Context, upTo uint64) ([]mvcc.Change, uint64, error) {
	if s.backlog == nil {
		s.backlog = s.hub.db.Backlog(s.w.stored)
		s.backlog.BeforeValues = s.reservePage
	}
	if s.readAhead.held.Load() == 0 && s.readAhead.of.TryAcquire(1) {
		s.readAhead.held.Store(1)
	}
	s.backlog.OnePage = s.readAhead.held.Load() == 0
	changes, complete, err := s.backlog.Next(ctx, s.w.cursor, upTo, historyMaxRead)
	size := 0
	for _, c := range changes {
		size += len(c.Key) + len(c.Value) + EventOverhead
	}
	s.page.shrink(int64(size))
	return changes, complete, err
}

func (s *Subscription) reservePage(ctx context.Context) error {
	err := s.page.of.Acquire(ctx, pageBytes)
	if err == nil {
		s.page.held.Store(pageBytes)
	}
	return err
}

// release returns the subscription's shares.
func (s *Subscription) release() {
	s.page.shrink(0)
	s.readAhead.shrink(0)
}
