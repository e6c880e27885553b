package compare

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// writer changes keys while others list them. All systems get the same writes at the same times.
type writer struct {
	// rate is the number of writes a second.
	rate int
	// churn makes a quarter of the writes delete a key, and another quarter create it again.
	churn bool
}

// The writes are spread over streams, each of which waits for its previous write. Many streams keep
// the rate also if a write takes long: up to 500 ms at 200 a second, and 250 ms at 2,000.
const streamRate, maxStreams = 2, 500

// missed reports whether an achieved rate is too low for a comparison.
func (w writer) missed(achieved float64) bool { return achieved < 0.95*float64(w.rate) }

// start writes to the keys of d until the call of stop, and counts the writes in done. stop fails
// if a write has failed. Otherwise all keys exist afterwards.
func (w writer) start(ctx context.Context, target loadgen.Target, d dataset, done *atomic.Int64) (stop func() error) {
	running, cancel := context.WithCancel(ctx)
	var group errgroup.Group
	begin := time.Now()
	streams := min(w.rate/streamRate, maxStreams)
	for id := range streams {
		group.Go(func() error {
			worker, err := target.NewWorker(ctx, id)
			if err != nil {
				return fmt.Errorf("connecting the writer: %w", err)
			}
			defer worker.Close()
			// Each stream has its own keys, so a deletion precedes the creation of its key.
			share := d.keys / uint64(streams)
			value := randomValues(d.valueSize)
			var op loadgen.Op
			for n := 0; ; n++ {
				due := begin.Add(time.Duration(n*streams+id) * time.Second / time.Duration(w.rate))
				_ = sleep.For(running, time.Until(due)) // checked below
				if running.Err() != nil && op.Kind != loadgen.Delete {
					return nil
				}
				kind, key := w.step(n + id) // the streams do not all delete at the same time
				op = loadgen.Op{Kind: kind, Key: d.first + uint64(id)*share + key%share}
				if kind == loadgen.Put {
					op.Value = value(uint64(n*streams + id))
				}
				if err := worker.Do(ctx, &op); err != nil {
					return fmt.Errorf("the writer's %s of key %d: %w", kind, op.Key, err)
				}
				done.Add(1)
			}
		})
	}
	return func() error {
		cancel()
		return group.Wait()
	}
}

// step returns the nth write of a stream. With churn, each four writes are two overwrites, a
// deletion, and the creation of the deleted key.
func (w writer) step(n int) (kind loadgen.Kind, key uint64) {
	if !w.churn {
		return loadgen.Put, uint64(n)
	}
	key = uint64(n/4*3 + min(n%4, 2))
	if n%4 == 2 {
		return loadgen.Delete, key
	}
	return loadgen.Put, key
}
