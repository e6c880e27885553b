package compare

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/bench/loadgen"
)

// dataset is a range of numbered keys that a workload uses.
type dataset struct {
	first, keys uint64
	valueSize   int
	// versions is how often each key is written before the measurement.
	versions int
	// compressible makes all but a sixteenth of each value zeros, instead of random bytes.
	compressible bool
	// list makes each operation a list of all keys.
	list bool
	// padding follows keyPrefix in the keys that fill writes.
	padding string
}

// dataset returns the keys that the options describe.
func (c *config) dataset() dataset { return dataset{keys: c.keys, valueSize: c.valueSize, versions: 1} }

// write writes all versions of the keys to each system.
func (d dataset) write(ctx context.Context, systems []system) error {
	for _, s := range systems {
		for range d.versions {
			if err := preload(ctx, d, s); err != nil {
				return fmt.Errorf("filling %s: %w", s.name(), err)
			}
		}
	}
	return nil
}

// on returns a target whose operations use the keys of d.
func (d dataset) on(t loadgen.Target) loadgen.Target { return datasetTarget{t, d} }

type datasetTarget struct {
	loadgen.Target
	dataset
}

// NewWorker implements loadgen.Target.
func (t datasetTarget) NewWorker(ctx context.Context, id int) (loadgen.Worker, error) {
	w, err := t.Target.NewWorker(ctx, id)
	if err != nil {
		return nil, err
	}
	return datasetWorker{w, t.dataset}, nil
}

type datasetWorker struct {
	loadgen.Worker
	dataset
}

// Do implements loadgen.Worker.
func (w datasetWorker) Do(ctx context.Context, op *loadgen.Op) error {
	own := *op
	own.Key += w.first
	if w.list {
		own.Kind = loadgen.List
	}
	return w.Worker.Do(ctx, &own)
}
