package disk

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// A disk is slow if every append to the log took at least slowAppend, for at least slowPeriod
	// and slowCount appends. A spike or a busy processor delays only some appends.
	slowAppend = 100 * time.Millisecond
	slowPeriod = 5 * time.Second
	slowCount  = 3
	// slowExpiry is how long a disk counts as slow without a further append.
	slowExpiry = 30 * time.Second
	// appendUnit is the size, in bytes, to which the duration of a larger append is scaled. The
	// leader appends a batch at once, and followers get it in parts of this size.
	appendUnit = 1 << 20
)

// Latency records the durations of the newest appends to the log, fsync included.
type Latency struct {
	mu        sync.Mutex
	recent    [slowCount]time.Duration
	ended     time.Time // of the newest append
	slowSince time.Time // the start of the current series of slow appends
}

// Observe records an append that has just ended.
func (d *Latency) Observe(bytes int, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = time.Now()
	if d.recent[0] < slowAppend {
		d.slowSince = d.ended.Add(-took)
	}
	copy(d.recent[1:], d.recent[:])
	d.recent[0] = took / time.Duration(max(bytes/appendUnit, 1))
}

// Longest returns the longest of the newest appends. Before the first one it returns slowAppend:
// a disk that was not measured does not count as fast.
func (d *Latency) Longest() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended.IsZero() {
		return slowAppend
	}
	return slices.Max(d.recent[:])
}

// Shortest returns the shortest of the newest appends, which a single spike does not raise.
func (d *Latency) Shortest() time.Duration {
	took, _ := d.Slow()
	return took
}

// Slow returns the shortest of the newest appends, and whether the disk is slow.
func (d *Latency) Slow() (time.Duration, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	took := slices.Min(d.recent[:])
	return took, took >= slowAppend && d.ended.Sub(d.slowSince) >= slowPeriod && time.Since(d.ended) < slowExpiry
}

// Err returns an error while the disk is slow.
func (d *Latency) Err() error {
	took, slow := d.Slow()
	if !slow {
		return nil
	}
	return fmt.Errorf("the disk is slow: an append to the Raft log takes %s: "+
		"check the disk of the data directory, and other programs that use it",
		took.Round(time.Millisecond))
}
