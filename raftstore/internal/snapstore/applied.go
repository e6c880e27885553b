package snapstore

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// applied counts the bytes of applied entries, and records the count at some indexes.
type applied struct {
	total   atomic.Int64 // since the start of the process
	mu      sync.Mutex
	samples []sample // oldest first
}

// sample is the total size of the entries up to index.
type sample struct {
	index uint64
	bytes int64
}

const (
	// sampleBytes is the distance between samples, and maxSamples how many are kept: together they
	// cover more bytes than any limit for a log of usual entries.
	sampleBytes = 1 << 20
	maxSamples  = 4096
)

func (a *applied) note(logs []*raft.Log) {
	n := 0
	for _, l := range logs {
		n += len(l.Data)
	}
	total := a.total.Add(int64(n))
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.samples) > 0 && total-a.samples[len(a.samples)-1].bytes < sampleBytes {
		return
	}
	if len(a.samples) == maxSamples {
		a.samples = append(a.samples[:0], a.samples[maxSamples/4:]...)
	}
	a.samples = append(a.samples, sample{logs[len(logs)-1].Index, total})
}

// within returns how many of the newest entries take at most limit bytes; false if all known ones
// do.
func (a *applied) within(limit int64) (entries uint64, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	total := a.total.Load()
	for i, m := range a.samples {
		if total-m.bytes <= limit {
			return a.samples[len(a.samples)-1].index - m.index, i > 0
		}
	}
	return 0, len(a.samples) > 0
}
