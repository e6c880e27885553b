package raftstore

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// Readers that arrive while an index is fetched share the next one, which was fetched after their
// call. One who gives up does not end the others' request.
func TestReadersShareAnIndex(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		var fetched atomic.Uint64
		served := map[int]int{} // batches by their number of readers; done is called by one goroutine
		b := &indexBatcher{
			fetch: func(context.Context) (uint64, error) {
				index := fetched.Add(1)
				time.Sleep(time.Second)
				return index, nil
			},
			done: func(readers int, took time.Duration, err error) { served[readers]++ },
		}
		var all sync.WaitGroup
		read := func(ctx context.Context, want uint64) {
			all.Go(func() {
				if index, err := b.wait(ctx); ctx.Err() == nil && (err != nil || index != want) {
					t.Errorf("index %d, %v, want %d", index, err, want)
				}
			})
		}
		read(t.Context(), 1)
		synctest.Wait()
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		read(short, 0)
		for range 10 {
			read(t.Context(), 2)
		}
		synctest.Wait()
		if !b.busy() {
			t.Error("not busy with readers that wait")
		}
		all.Wait()
		synctest.Wait()
		if b.busy() || served[1] != 1 || served[11] != 1 || len(served) != 2 {
			t.Errorf("busy %v, batches by readers %v", b.busy(), served)
		}
	})
}

func TestAReaderLeavesASlowBatch(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		b := &indexBatcher{running: true} // an earlier batch never ends
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		begin := time.Now()
		_, err := b.wait(ctx)
		if err == nil || time.Since(begin) > 0 {
			t.Errorf("error %v after %v", err, time.Since(begin))
		}
	})
}
