package raftstore

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// indexBatcher batches requests for a read index. Those that arrive while one is fetched share the
// next one. So one at a time serves any number of readers, each with an index that was fetched
// after its call.
type indexBatcher struct {
	// fetch returns a read index.
	fetch func(ctx context.Context) (uint64, error)
	// done is called with the number of readers that a batch had and its duration.
	done func(readers int, took time.Duration, err error)
	ctx  context.Context // ends when the node accepts no new work

	mu      sync.Mutex
	next    *indexBatch
	running bool
}

// briefWait is how long the readers of a batch ignore their contexts. Most batches end earlier, so
// that their readers share one timer, and need no channel of their own.
const briefWait = 20 * time.Millisecond

// indexBatch is readers that wait for one index.
type indexBatch struct {
	readers int
	// brief is done when the batch has ended, or when timer fires after briefWait.
	brief sync.WaitGroup
	timer *time.Timer
	ended chan struct{}
	index uint64
	err   error
}

func newIndexBatch() *indexBatch {
	batch := &indexBatch{ended: make(chan struct{})}
	batch.brief.Add(1)
	batch.timer = time.AfterFunc(briefWait, batch.brief.Done)
	return batch
}

// end wakes the readers.
func (b *indexBatch) end() {
	close(b.ended)
	inTime := b.timer.Stop()
	if inTime {
		b.brief.Done()
	}
}

// wait returns a read index that was fetched after the call. It notices the end of ctx up to
// briefWait late.
func (b *indexBatcher) wait(ctx context.Context) (uint64, error) {
	batch := b.join()
	batch.brief.Wait()
	select {
	case <-batch.ended:
		return batch.index, batch.err
	default:
	}
	select {
	case <-batch.ended:
		return batch.index, batch.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// join adds a reader to the next batch.
func (b *indexBatcher) join() *indexBatch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = newIndexBatch()
	}
	b.next.readers++
	if !b.running {
		b.running = true
		go b.run()
	}
	return b.next
}

// run fetches indexes until no reader waits.
func (b *indexBatcher) run() {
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
		batch.index, batch.err = b.fetch(b.ctx)
		b.done(batch.readers, time.Since(start), batch.err)
		batch.end()
		if batch.readers > 1 {
			runtime.Gosched() // lets the requests that have arrived meanwhile join the next batch
		}
	}
}

// busy reports whether a reader waits.
func (b *indexBatcher) busy() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.running
}
