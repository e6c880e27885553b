//go:build !windows

package main

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"syscall"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// Above these shares of a limit Go collects garbage more often, with up to half of the CPU time.
const (
	// memoryShare reserves memory for allocations that Go does not count, and for the kernel.
	memoryShare = 0.8
	// dataShare is for ulimit -d, which also counts pages that Go has returned to the kernel.
	// Badger's large buffers fragment the heap: with a share of 0.8, nodes mapped all of 1 GiB and
	// crashed.
	dataShare = 0.5
)

// limitHeap sets Go's memory limit, unless GOMEMLIMIT is set. It returns the limit that it has set,
// in bytes; 0 = none.
func limitHeap(log hclog.Logger) int64 {
	limit, err := memlimit.Set(memlimit.WithRatio(1), memlimit.WithProvider(heapLimit))
	if err != nil {
		log.Warn("the memory limit of this process is unknown: set GOMEMLIMIT to 80 % of it", "error", err)
		return 0
	}
	if os.Getenv("GOMEMLIMIT") != "" {
		return 0
	}
	return limit
}

// indexesEvery is how often the heap's limit follows the size of the engine's indexes.
const indexesEvery = 5 * time.Second

// leaveRoomForIndexes keeps Go's memory limit at total minus the engine's indexes, which are
// outside of the heap, until ctx ends. The heap keeps at least a quarter of total, because with
// less the node would do little but collect garbage.
func leaveRoomForIndexes(ctx context.Context, log hclog.Logger, total int64, indexBytes func() int64) {
	warned := false
	for {
		indexes := indexBytes()
		debug.SetMemoryLimit(max(total-indexes, total/4))
		if indexes > total/2 && !warned {
			warned = true
			log.Warn("the indexes of the data take over half of the memory limit: "+
				"give the node more memory, or delete keys",
				"index_bytes", indexes, "limit_bytes", total)
		}
		if sleep.For(ctx, indexesEvery) != nil {
			return
		}
	}
}

// quietAfter is the time without a garbage collection after which a process counts as quiet.
const quietAfter = 10 * time.Second

// releaseWhenQuiet returns free memory to the kernel after each period of load, until ctx ends. Go
// would keep twice the largest live heap for minutes. It adds at most one collection to each of
// Go's own.
func releaseWhenQuiet(ctx context.Context, every time.Duration) {
	sample := []metrics.Sample{{Name: "/gc/cycles/automatic:gc-cycles"}}
	var last, released uint64
	for sleep.For(ctx, every) == nil {
		metrics.Read(sample)
		cycles := sample[0].Value.Uint64()
		if cycles == last && cycles != released {
			debug.FreeOSMemory()
			released = cycles
		}
		last = cycles
	}
}

// heapLimit returns Go's memory limit in bytes: a share of the control group's limit, or else of
// the machine's memory, and at most a share of ulimit -d.
func heapLimit() (uint64, error) {
	memory, err := memlimit.ApplyFallback(memlimit.FromCgroup, memlimit.FromSystem)()
	if err != nil {
		memory = math.MaxInt64 / 2 // below an unlimited ulimit on every system
	}
	limit := memoryShare * float64(memory)
	var data syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_DATA, &data) == nil && dataShare*float64(data.Cur) < limit {
		return uint64(dataShare * float64(data.Cur)), nil
	}
	return uint64(limit), err
}
