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
	// rate is the number of writes a second, a multiple of streamRate.
	rate int
	// churn makes a quarter of the writes delete a key, and another quarter create it again.
	churn bool
}

// streamRate is the number of writes a second of one stream. It is low, so that the writer keeps
// its rate as long as a write takes less than 125 ms on average.
const streamRate = 8

// missed reports whether an achieved rate is too low for a comparison.
func (w writer) missed(achieved float64) bool { return achieved < 0.95*float64(w.rate) }

// start writes to the keys of d until the call of stop, and counts the writes in done. stop fails
// if a write has failed. Otherwise all keys exist afterwards.
func (w writer) start(ctx context.Context, target loadgen.Target, d dataset, done *atomic.Int64) (stop func() error) {
	running, cancel := context.WithCancel(ctx)
	var group errgroup.Group
	begin := time.Now()
	streams := w.rate / streamRate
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
			for n := 0; ; n++ {
				due := begin.Add(time.Duration(n*streams+id) * time.Second / time.Duration(w.rate))
				kind, key := w.step(n)
				_ = sleep.For(running, time.Until(due)) // checked below
				if running.Err() != nil && (!w.churn || n%4 < 2) {
					return nil // no key of this stream is deleted
				}
				op := loadgen.Op{Kind: kind, Key: d.first + uint64(id)*share + key%share}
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

// step returns the nth write of a stream. With churn, each four writes are an overwrite, a
// deletion, another overwrite, and the creation of the deleted key.
func (w writer) step(n int) (kind loadgen.Kind, key uint64) {
	if !w.churn {
		return loadgen.Put, uint64(n)
	}
	first := uint64(n / 4 * 3)
	switch n % 4 {
	case 1:
		return loadgen.Delete, first + 1
	case 3:
		return loadgen.Put, first + 1
	}
	return loadgen.Put, first + uint64(n%4)
}
