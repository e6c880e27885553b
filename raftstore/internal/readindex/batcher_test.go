package readindex

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/internal/transport"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// Readers that arrive while an index is fetched share the next one, which was fetched after their
// call. One who gives up does not end the others' request.
func TestReadersShareAnIndex(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		var fetched atomic.Uint64
		served := map[int]int{} // batches by their number of readers; they end one after the other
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
				index, err := b.Wait(ctx, time.Now().Add(time.Hour))
				if ctx.Err() == nil && (err != nil || index != want) {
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

// Requests overlap if they wait for the network. A reader still never gets an earlier index.
func TestRequestsOverlapOnlyOnASlowNetwork(t *testing.T) {
	cases := map[time.Duration]bool{500 * time.Microsecond: false, 40 * time.Millisecond: true}
	for roundTrip, overlaps := range cases {
		bubble.Run(t, roundTrip.String(), func(t *testing.T) {
			var clock, inFlight atomic.Int64
			var overlapped atomic.Bool
			b := &Batcher{
				Fetch: func() (uint64, error) {
					index := clock.Add(1)
					requests := inFlight.Add(1)
					assert.LessOrEqual(t, requests, int64(transport.MaxWindow))
					overlapped.CompareAndSwap(false, requests > 1)
					time.Sleep(roundTrip)
					inFlight.Add(-1)
					return uint64(index), nil
				},
				Done: func(int, time.Duration, error) {},
			}
			_, err := b.Wait(t.Context(), time.Now().Add(time.Hour))
			require.NoError(t, err)
			var all sync.WaitGroup
			for range 200 {
				all.Go(func() {
					began, arrived := time.Now(), clock.Add(1)
					index, err := b.Wait(t.Context(), time.Now().Add(time.Hour))
					assert.NoError(t, err)
					assert.Greater(t, index, uint64(arrived), "a reader has joined a request in progress")
					if overlaps {
						assert.Less(t, time.Since(began), roundTrip*5/4)
					}
				})
				time.Sleep(roundTrip / 50)
			}
			all.Wait()
			require.Equal(t, overlaps, overlapped.Load())
		})
	}
}

func TestAReaderLeavesASlowBatch(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		b := new(Batcher)
		b.window.Begin() // an earlier batch never ends
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		begin := time.Now()
		_, err := b.Wait(ctx, time.Now().Add(time.Hour))
		if err == nil || time.Since(begin) > 0 {
			t.Errorf("error %v after %v", err, time.Since(begin))
		}
	})
}

func TestAReaderLeavesASlowBatchAtItsDeadline(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		b := new(Batcher)
		b.window.Begin() // an earlier batch never ends
		// The readers leave before the timer of the batch fires, across that moment, and after it.
		for _, limit := range []time.Duration{sharedWait / 10, 2 * sharedWait, 2 * sharedWait} {
			begin := time.Now()
			_, err := b.Wait(t.Context(), begin.Add(limit))
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, limit, time.Since(begin))
		}
	})
}
