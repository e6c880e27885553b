package mvcc

import (
	"time"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// reserveEvery is how often space is reserved in advance.
const reserveEvery = 500 * time.Millisecond

// janitor advances the floor and reserves space until Close.
func (db *DB) janitor() {
	age, reserveTick := time.NewTicker(ageStep), time.NewTicker(reserveEvery)
	defer age.Stop()
	defer reserveTick.Stop()
	for {
		select {
		case <-db.closing.Done():
			return
		case now := <-age.C:
			db.noteAge(now, db.Published())
			db.engine.Load().scanned.expire(now)
			db.trimHistory()
		case <-reserveTick.C:
			db.reserveAhead()
			if db.NeededSnapshot() > db.Floor() {
				db.trimHistory()
			}
		}
	}
}

// trimHistory advances the floor between snapshots.
func (db *DB) trimHistory() {
	if snapshot := db.newestSnapshot.Load(); snapshot > 0 {
		db.AdvanceFloor(snapshot)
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
	before, _ := db.ages.before(time.Now(), ageStep)
	badgerfiles.TrimBuilders(eng.bdb, db.written.bytes.Load()-before.bytes < quietRate)
	eng.guard.ReleaseNewPages()
	eng.guard.PreventMerges([]byte(keys.BlobPrefix))
	if db.space.low(eng, db.opts.Badger) {
		db.space.reserve(eng, db.opts.Badger)
		eng.stateMu.Lock()
		_ = eng.logs.RemoveRetained() // retried the next time, or at the next start
		eng.stateMu.Unlock()
	}
}
