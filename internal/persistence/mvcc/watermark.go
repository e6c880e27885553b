package mvcc

import (
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/failpoint"
)

// Watermark returns the GC watermark: the oldest index whose state Badger has. Older ones are in
// the history. It never decreases, except that Replace sets it to the snapshot's index.
func (db *DB) Watermark() uint64 { return db.engine.Load().Watermark() }

// watermarkLimits has the limits of the GC watermark that the store does not know.
type watermarkLimits struct {
	// mu is held while the watermark moves, and by Replace. It is taken before the store's locks.
	mu failpoint.Mutex
	// replayFrom is the newest index that AdvanceWatermark was called with. The janitor uses it to
	// advance the watermark between checkpoints.
	replayFrom uint64
	// released and recent are the last two samples of the writes; see delayedIndex. reached is the
	// last one that the watermark has reached.
	released, recent, reached sample
}

// AdvanceWatermark lets Badger drop old versions up to replayFrom, the index of a durable snapshot
// or checkpoint: a start applies the log from there again and must read the same state. It keeps
// the versions of open views, and the most recent ones. The watermark is durable before Badger may
// drop anything. The highest replayFrom so far counts, so 0 only checks the other bounds again. Any
// goroutine may call it.
func (db *DB) AdvanceWatermark(replayFrom uint64) {
	db.watermark.mu.Lock()
	defer db.watermark.mu.Unlock()
	eng, err := db.acquire()
	if err != nil {
		return
	}
	defer eng.Release()
	f := &db.watermark
	f.replayFrom = max(replayFrom, f.replayFrom)
	wanted := max(f.delayedIndex(db.sample(), db.opts.History), db.history.LastDrop(), db.NeededWatermark())
	eng.AdvanceWatermark(min(f.replayFrom, wanted))
	if eng.Watermark() >= f.released.index {
		f.reached = f.released
	}
}

// Members compare their digests at an index of a moment ago, and increments are smallest if Badger
// has their start. So the watermark is one to two periods behind. A period ends after
// maxWatermarkDelay, or when it has lasted minWatermarkDelay and delayBytes were written.
const (
	maxWatermarkDelay = 10 * time.Minute
	minWatermarkDelay = 1250 * time.Millisecond
	delayBytes        = 8 << 20
)

// written counts the writes since the engine was opened: keys and values, in bytes, and versions.
type written struct {
	bytes, versions atomic.Int64
	// quietFor is for how many nanoseconds fewer than quietRate bytes a second were written.
	quietFor atomic.Int64
}

func (w *written) isQuietFor(d time.Duration) bool { return w.quietFor.Load() >= int64(d) }

// sample has the published index and the counts of written at some time.
type sample struct {
	at              time.Time
	index           uint64
	bytes, versions int64
}

func (db *DB) sample() sample {
	return sample{time.Now(), db.Published(), db.written.bytes.Load(), db.written.versions.Load()}
}

// delayedIndex returns the highest watermark that the delay allows. The caller holds mu.
func (f *watermarkLimits) delayedIndex(now sample, h History) uint64 {
	longest := min(maxWatermarkDelay, h.Retention/2) // nothing above the watermark expires
	age := now.at.Sub(f.recent.at)
	switch {
	case h.NoWatermarkDelay || failpoint.On("watermark.no-delay"):
		f.skipDelay(now)
	case age >= longest, age >= minWatermarkDelay && now.bytes-f.recent.bytes >= delayBytes:
		f.released, f.recent = f.recent, now
	}
	return f.released.index
}

// skipDelay lets the watermark rise to the index of now. The caller holds mu.
func (f *watermarkLimits) skipDelay(now sample) { f.released, f.recent = now, now }

const (
	// janitorEvery is how often the watermark may advance.
	janitorEvery = 500 * time.Millisecond
	// rateEvery is the time over which the rate of writes is measured.
	rateEvery = 5 * time.Second
)

// janitor measures the rate of writes and advances the watermark, until Close.
func (db *DB) janitor() {
	tick := time.NewTicker(janitorEvery)
	defer tick.Stop()
	last := db.sample()
	for {
		select {
		case <-db.closing.Done():
			return
		case <-tick.C:
		}
		now := db.sample()
		quiet := now.bytes-last.bytes <= quietRate*int64(rateEvery/time.Second)
		if quiet {
			db.written.quietFor.Add(int64(janitorEvery))
		} else {
			db.written.quietFor.Store(0)
		}
		periodOver := now.at.Sub(last.at) >= rateEvery
		if periodOver || !quiet || db.NeededWatermark() > 0 {
			db.AdvanceWatermark(0)
			last = now
		}
	}
}
