package mvcc

import (
	"time"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

const (
	// janitorEvery is how often the floor advances and space is reserved.
	janitorEvery = 500 * time.Millisecond
	// rateEvery is the time over which the rate of writes is measured.
	rateEvery = 5 * time.Second
)

// janitor advances the floor and reserves space until Close.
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
		db.reserveAhead()
		periodOver := now.at.Sub(last.at) >= rateEvery
		if periodOver || !quiet || db.NeededFloor() > 0 {
			db.AdvanceFloor(0)
			last = now
		}
	}
}

// reserveAhead allocates disk before the state machine needs it, and limits the memory of Badger's
// tables and their builders.
func (db *DB) reserveAhead() {
	eng, err := db.acquire()
	if err != nil {
		return
	}
	defer eng.release()
	badgerfiles.TrimBuilders(eng.bdb, db.quietFor() >= rateEvery)
	eng.guard.ReleaseNewPages()
	if !db.opts.withMerges {
		eng.guard.PreventMerges()
	}
	if db.space.low(eng, db.opts.Badger) {
		db.space.reserve(eng, db.opts.Badger)
		eng.stateMu.Lock()
		_ = eng.logs.RemoveRetained() // retried the next time, or at the next start
		eng.stateMu.Unlock()
	}
}

func (db *DB) quietFor() time.Duration { return time.Duration(db.written.quietFor.Load()) }
