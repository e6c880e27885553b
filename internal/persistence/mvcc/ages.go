package mvcc

import (
	"sync"
	"sync/atomic"
	"time"
)

// written counts the writes since the engine was opened: keys and values, in bytes, and versions.
type written struct{ bytes, versions atomic.Int64 }

// noteEvery is the number of written bytes after which a sample is taken, besides one every
// ageStep.
const noteEvery = 16 << 20

// wrote counts a committed run.
func (db *DB) wrote(bytes int64, versions int, published uint64) {
	db.written.versions.Add(int64(versions))
	if now := db.written.bytes.Add(bytes); now/noteEvery != (now-bytes)/noteEvery {
		db.noteAge(time.Now(), published)
	}
}

func (db *DB) noteAge(now time.Time, published uint64) {
	db.ages.note(ageSample{now, published, db.written.bytes.Load(), db.written.versions.Load()})
}

// ages has samples of the published index over time, by the local clock: the history rule limits
// disk space and is not replicated state.
type ages struct {
	mu      sync.Mutex
	samples []ageSample
}

type ageSample struct {
	at    time.Time
	index uint64
	// The bytes and versions that had been written at that time.
	bytes, versions int64
}

// ageStep is the time between two samples, maxAges the number of samples that are kept.
const (
	ageStep = 5 * time.Second
	maxAges = 1024
)

func (a *ages) note(s ageSample) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.samples = append(a.samples, s)
	if len(a.samples) <= maxAges {
		return
	}
	// The history may go back a week. Drop the sample of the older half whose neighbours are
	// closest in index.
	least, gap := 1, a.samples[2].index-a.samples[0].index
	for i := 2; i < maxAges/2; i++ {
		if g := a.samples[i+1].index - a.samples[i-1].index; g < gap {
			least, gap = i, g
		}
	}
	a.samples = append(a.samples[:least], a.samples[least+1:]...)
}

// indexAt returns the index published at time t, rounded down, or the first sample's index if t is
// before it.
func (a *ages) indexAt(t time.Time) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	var index uint64
	for i, s := range a.samples {
		if i > 0 && s.at.After(t) {
			break
		}
		index = s.index
	}
	return index
}

// indexWithin returns the oldest known index after which at most budget bytes were written; 0 if
// everything known is within budget. now is the number of bytes written so far.
func (a *ages) indexWithin(now, budget int64) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, s := range a.samples {
		if now-s.bytes > budget {
			continue
		}
		if i == 0 {
			return 0
		}
		return s.index
	}
	if n := len(a.samples); n > 0 {
		return a.samples[n-1].index // the last step alone is larger
	}
	return 0
}

// since returns the newest sample at or before index. At most as much was written after index as
// after the sample.
func (a *ages) since(index uint64) (s ageSample, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, sample := range a.samples {
		if i > 0 && sample.index > index {
			break
		}
		s, known = sample, true
	}
	return s, known
}

// before returns the newest sample that is at least d old.
func (a *ages) before(now time.Time, d time.Duration) (s ageSample, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, sample := range a.samples {
		if now.Sub(sample.at) < d {
			break
		}
		s, known = sample, true
	}
	return s, known
}

func (a *ages) reset() {
	a.mu.Lock()
	a.samples = a.samples[:0]
	a.mu.Unlock()
}

// writtenSince returns approximately how much was written after index, rounded up.
func (db *DB) writtenSince(index uint64) (bytes, versions int64) {
	s, known := db.ages.since(index)
	if !known {
		return 0, 0
	}
	return db.written.bytes.Load() - s.bytes, db.written.versions.Load() - s.versions
}
