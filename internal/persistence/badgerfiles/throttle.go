package badgerfiles

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// Throttle slows compactions down in favour of writes. Badger runs a compaction in up to five parts
// at once, each of which builds tables as fast as it can: with few processors nothing else runs for
// a second or more, several times a minute, and every write waits. So while there are writes the
// parts take turns, and each pauses after a table. They do not pause when level zero fills up: only
// the end of the compaction makes it smaller, and writes would wait for that. While Flatten runs,
// which rewrites the whole engine, nothing else makes level zero smaller.
type Throttle struct {
	// DiskFull, if not nil, reports whether the disk lacks the free space for a table. Set it
	// before Badger opens.
	DiskFull func() bool

	bdb       atomic.Pointer[badger.DB] // nil until it is open
	published *atomic.Uint64
	closing   <-chan struct{}
	// scans counts the reads of the whole state in progress. Compactions wait for their end while
	// level zero is below limit.
	scans atomic.Int32
	// limit is the number of tables on level zero at which compactions stop pausing.
	limit int

	mu    sync.Mutex
	seen  uint64    // the published index at the last check
	wrote time.Time // when it had last changed
	free  time.Time // the end of the pauses that were assigned
}

const (
	// pauseFactor is the length of the pause after a table, relative to the time that the table
	// took.
	pauseFactor = 2.0
	// writesEnded is the time without writes after which compactions do not pause any more.
	writesEnded = time.Second
	// maxPause bounds how long one part waits for its turn.
	maxPause = time.Second
	// scanPoll is the time between two checks whether a scan has ended, or the disk has free space.
	scanPoll = 100 * time.Millisecond
	// spareTables is how many tables above the number that starts a compaction are allowed during
	// pauses.
	spareTables = 3
	// flattenLimit replaces Throttle.limit during Flatten.
	flattenLimit = 3
)

// NewThrottle returns the Throttle of an engine in which levelZeroTables tables on level zero start
// a compaction. published grows with each write; closing is closed when the engine closes.
func NewThrottle(published *atomic.Uint64, closing <-chan struct{}, levelZeroTables int) *Throttle {
	return &Throttle{published: published, closing: closing, limit: pauseLimit(levelZeroTables)}
}

// pauseLimit returns the limit, which is less than three times start: with that many tables writes
// wait.
func pauseLimit(start int) int { return min(start+spareTables, 3*start-1) }

// Opened is called when Badger is open. Compactions do not pause before.
func (p *Throttle) Opened(bdb *badger.DB) { p.bdb.Store(bdb) }

// Scanning counts a read of the whole state until the caller calls ended. p is nil for an engine in
// memory.
func (p *Throttle) Scanning() (ended func()) {
	if p == nil {
		return func() {}
	}
	p.scans.Add(1)
	return func() { p.scans.Add(-1) }
}

// Scans returns how many reads of the whole state are in progress. Their tables stay until they
// end.
func (p *Throttle) Scans() int { return int(p.scans.Load()) }

// beforeTable pauses a part of a compaction that has read the keys for one table, which took the
// given time. It then waits for free space.
func (p *Throttle) beforeTable(compactor int, took time.Duration) {
	limit := p.limit
	if compactor == flattener {
		limit = flattenLimit
	}
	bdb := p.bdb.Load()
	if bdb == nil {
		return
	}
	defer p.awaitSpace()
	pause := p.pause(time.Now(), took)
	for pause > 0 && bdb.Levels()[0].NumTables < limit {
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case <-p.closing:
			t.Stop()
			return
		}
		pause = 0
		if p.scans.Load() > 0 && p.writing(time.Now()) {
			pause = scanPoll
		}
	}
}

// awaitSpace waits while the disk is full. Badger writes a table through a memory map, where a full
// disk ends the process with SIGBUS.
func (p *Throttle) awaitSpace() {
	for p.DiskFull != nil && p.DiskFull() {
		select {
		case <-time.After(scanPoll):
		case <-p.closing:
			return
		}
	}
}

// Writing reports whether there were writes within the last second. p may be nil.
func (p *Throttle) Writing() bool { return p != nil && p.writing(time.Now()) }

func (p *Throttle) writing(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if published := p.published.Load(); published != p.seen {
		p.seen, p.wrote = published, now
	}
	return now.Sub(p.wrote) <= writesEnded
}

// pause returns how long a part pauses from now on, after a table that took the given time.
func (p *Throttle) pause(now time.Time, took time.Duration) time.Duration {
	if !p.writing(now) {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.free.Before(now) {
		p.free = now
	}
	p.free = p.free.Add(time.Duration(float64(took) * pauseFactor))
	if latest := now.Add(maxPause); p.free.After(latest) {
		p.free = latest
	}
	return p.free.Sub(now)
}
