package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/bench/loadgen"
)

// workload is a row of the comparison.
type workload struct {
	kind loadgen.Workload
	clientOptions
	// own are the keys of the workload. If it is zero, the workload uses those of the options.
	own dataset
	// callers replaces the option -clients, unless it is 0.
	callers int
	// alone gives the workload new clusters, so that it shares no data or memory with another one.
	alone bool
	// txn turns each put into a transaction that compares the key's index.
	txn bool
	// watched opens a watch of each key.
	watched bool
	// long makes a measurement last long enough for snapshots and garbage collection.
	long bool
	// writer changes the keys of own during the load, unless it is zero.
	writer writer
}

// clientOptions are the differences from a client's default settings.
type clientOptions struct {
	stale bool
	// idempotent sets AutoIdempotency. etcd has no such setting.
	idempotent bool
	// connection applies to single requests only.
	connection loadgen.Connection
}

var workloads = map[string]workload{
	"put":       {kind: loadgen.WorkloadPut},
	"get":       {kind: loadgen.WorkloadGet},
	"get-stale": {kind: loadgen.WorkloadGet, clientOptions: clientOptions{stale: true}},
	"mixed":     {kind: loadgen.WorkloadMixed},

	"list":          {kind: loadgen.WorkloadGet, own: listed(9_100_000_000, 1)},
	"list-versions": {kind: loadgen.WorkloadGet, own: listed(9_200_000_000, 41)},
	"list-written":  {kind: loadgen.WorkloadGet, own: listed(9_300_000_000, 1), writer: writer{rate: 200}},
	"list-churn":    {kind: loadgen.WorkloadGet, own: listed(9_400_000_000, 1), writer: writer{rate: 200, churn: true}},
	"list-flooded":  {kind: loadgen.WorkloadGet, own: listed(9_500_000_000, 1), writer: writer{rate: 2000}},

	"txn": {kind: loadgen.WorkloadPut, callers: 64, alone: true, txn: true,
		own: dataset{keys: 1024, valueSize: 2 << 10}},
	"put-large": {kind: loadgen.WorkloadPut, callers: 64, alone: true,
		own: dataset{keys: 2000, valueSize: 16 << 10, versions: 1}},
	"put-long": {kind: loadgen.WorkloadPut, callers: 64, alone: true, long: true,
		own: dataset{keys: 16_000, valueSize: 16 << 10, versions: 1}},
	"get-large": {kind: loadgen.WorkloadGet, callers: 64, alone: true,
		own: dataset{keys: 2000, valueSize: 16 << 10, versions: 1}},
	"put-watched": {kind: loadgen.WorkloadPut, callers: 64, alone: true, watched: true,
		own: dataset{keys: 1000, valueSize: 256, versions: 1}},
	"put-idempotent": {kind: loadgen.WorkloadPut, callers: 64, alone: true,
		clientOptions: clientOptions{idempotent: true}},
}

// listed returns the keys of a list.
func listed(first uint64, versions int) dataset {
	return dataset{first: first, keys: loadgen.ListSize, valueSize: 256, versions: versions, list: true}
}

// runs reports whether a system gets a workload. Single requests cannot send some workloads, and
// omit a long one to save time.
func (c *config) runs(system, workload string) bool {
	w := workloads[workload]
	switch {
	case slices.Contains(c.brief, system):
		return workload == "put" || workload == "get"
	case w.watched:
		return !strings.HasPrefix(system, etcdGateway)
	case w.txn, w.idempotent, w.long:
		return !sendsSingle(system)
	}
	return true
}

// ErrCompareFailed is the error of a Swap whose key has another index.
var ErrCompareFailed = errors.New("the key does not have the expected index")

// swapTarget sends each put as a Swap. Each caller has its own keys and remembers their indexes, so
// every comparison succeeds.
type swapTarget struct {
	target  Target
	callers int
	// first is the number of the first key. The keys do not exist at the start.
	first   uint64
	indexes []uint64
}

// NewWorker implements loadgen.Target.
func (t swapTarget) NewWorker(_ context.Context, id int) (loadgen.Worker, error) {
	share := len(t.indexes) / t.callers
	start := id * share
	return swapWorker{t.target, t.first + uint64(start), t.indexes[start : start+share]}, nil
}

type swapWorker struct {
	target  Target
	first   uint64
	indexes []uint64
}

// Do implements loadgen.Worker.
func (w swapWorker) Do(ctx context.Context, op *loadgen.Op) error {
	n := op.Key % uint64(len(w.indexes))
	index, err := w.target.Swap(ctx, w.first+n, w.indexes[n], op.Value)
	if err != nil {
		return err
	}
	w.indexes[n] = index
	return nil
}

// Close implements loadgen.Worker.
func (swapWorker) Close() error { return nil }

// watchAll returns when each key of d has a watch. stop ends the watches. It fails if one has ended
// earlier, or if they have received fewer events than there were puts.
func watchAll(ctx context.Context, target Target, d dataset) (stop func(puts int64) error) {
	ctx, cancel := context.WithCancel(ctx)
	group, ctx := errgroup.WithContext(ctx)
	var events atomic.Int64
	count := func(n int) { events.Add(int64(n)) }
	for key := range d.keys {
		started := make(chan struct{})
		group.Go(func() error {
			err := target.WatchKey(ctx, d.first+key, func() { close(started) }, count)
			if ctx.Err() != nil {
				return nil //nolint:nilerr // stop has ended the watch
			}
			return fmt.Errorf("the watch of key %d has ended: %w", key, err)
		})
		select {
		case <-started:
		case <-ctx.Done():
		}
	}
	return func(puts int64) error {
		cancel()
		err := group.Wait()
		if err == nil && events.Load() < puts {
			return fmt.Errorf("the watches received %d events for %d puts", events.Load(), puts)
		}
		return err
	}
}
