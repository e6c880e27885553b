package readindex

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// Readers that arrive while an index is fetched share the next one, which was fetched after their
// call. One who gives up does not end the others' request.
func TestReadersShareAnIndex(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		var fetched atomic.Uint64
		served := map[int]int{} // batches by their number of readers; Done is called by one goroutine
		b := &Batcher{
			Fetch: func() (uint64, error) {
				index := fetched.Add(1)
				time.Sleep(time.Second)
				return index, nil
			},
			Done: func(readers int, took time.Duration, err error) { served[readers]++ },
		}
		var all sync.WaitGroup
		read := func(ctx context.Context, want uint64) {
			all.Go(func() {
				if index, err := b.Wait(ctx); ctx.Err() == nil && (err != nil || index != want) {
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
		if !b.Busy() {
			t.Error("not busy with readers that wait")
		}
		all.Wait()
		synctest.Wait()
		if b.Busy() || served[1] != 1 || served[11] != 1 || len(served) != 2 {
			t.Errorf("busy %v, batches by readers %v", b.Busy(), served)
		}
	})
}

func TestAReaderLeavesASlowBatch(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		b := &Batcher{running: true} // an earlier batch never ends
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		begin := time.Now()
		_, err := b.Wait(ctx)
		if err == nil || time.Since(begin) > 0 {
			t.Errorf("error %v after %v", err, time.Since(begin))
		}
	})
}
