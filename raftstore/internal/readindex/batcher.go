// Package readindex carries read indexes to the readers of a node. A Batcher lets readers share a
// request, a Response is the leader's message, and a Notifier passes its index to a follower's
// Raft. Package raftstore decides which index is safe; see its readindex.go.
package readindex

import (
	"context"
	"sync"
	"time"
)

// Batcher lets any number of readers share one request for a read index. Readers that arrive
// during a request wait for the next one. They must not use the request in progress, because its
// index may lack a write that was acknowledged just before they arrived.
type Batcher struct {
	// Fetch returns a read index.
	Fetch func() (uint64, error)
	// Done is called with the number of readers that a batch had and its duration.
	Done func(readers int, took time.Duration, err error)

	mu      sync.Mutex
	next    *indexBatch
	running bool
}

// indexBatch is a group of readers that wait for the same index.
type indexBatch struct {
	readers int
	// ended is closed when index and err are set.
	ended chan struct{}
	index uint64
	err   error
}

// Wait returns a read index that was fetched after the call.
func (b *Batcher) Wait(ctx context.Context) (uint64, error) {
	batch := b.join()
	select {
	case <-batch.ended:
		return batch.index, batch.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// join adds a reader to the next batch.
func (b *Batcher) join() *indexBatch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = &indexBatch{ended: make(chan struct{})}
	}
	b.next.readers++
	if !b.running {
		b.running = true
		go b.run()
	}
	return b.next
}

// run fetches indexes until no reader waits.
func (b *Batcher) run() {
	for {
		b.mu.Lock()
		batch := b.next
		b.next = nil
		if batch == nil {
			b.running = false
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		start := time.Now()
		batch.index, batch.err = b.Fetch()
		b.Done(batch.readers, time.Since(start), batch.err)
		close(batch.ended)
	}
}

// Busy reports whether a reader waits.
func (b *Batcher) Busy() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.running
}
