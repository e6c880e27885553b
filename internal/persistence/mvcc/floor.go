package mvcc

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/failpoint"
)

// Floor returns the oldest index whose state Badger has. Older ones are in the history. It never
// decreases, except that Replace sets it to the snapshot's index.
func (db *DB) Floor() uint64 { return db.engine.Load().floor.Load() }

// AdvanceFloor lets Badger drop old versions up to replayFrom, the index of a durable snapshot or
// checkpoint: a start applies the log from there again and must read the same state. It keeps the
// versions of open views, and the most recent ones. The floor is durable before Badger may drop
// anything. The highest replayFrom so far counts, so 0 only checks the other bounds again. Any
// goroutine may call it.
func (db *DB) AdvanceFloor(replayFrom uint64) {
	db.floorMu.Lock()
	defer db.floorMu.Unlock()
	eng, err := db.acquire()
	if err != nil {
		return
	}
	defer eng.release()
	db.replayFrom = max(replayFrom, db.replayFrom)
	// After a power cut, versions above the durable index may be missing. The replay writes them
	// again, and reads the state that it starts from.
	target := min(db.replayFrom, db.delayedIndex(), eng.durable.Load())
	raised := eng.raiseFloor(target)
	if eng.floor.Load() >= db.released.index {
		db.atFloor = db.released
	}
	unsaved := eng.floor.Load() > eng.savedFloor // also after an earlier call has failed
	if raised || unsaved {
		failpoint.Hit("floor.after-raise")
		eng.stateMu.Lock()
		err = eng.writeState()
		eng.stateMu.Unlock()
		if err != nil {
			// The new floor applies to readers already. Badger keeps more than it must,
			// and the next call tries again.
			db.log.Error("cannot drop old versions; retrying", "error", err)
		} else {
			eng.savedFloor = eng.floor.Load()
			failpoint.Hit("floor.after-state")
		}
	}
	eng.updateDiscardVersion(0)
	failpoint.Hit("floor.after-discard")
}

// updateDiscardVersion lets Badger drop the versions below the durable floor, as far as that is
// safe now (badgerfiles.MayDropDeletions), and reports whether that covers all of them. Everything
// up to version flushed is known to be in tables; with 0 it finds that version itself. The caller
// holds floorMu, or has exclusive use of the engine.
func (eng *engineDir) updateDiscardVersion(flushed uint64) (all bool) {
	if eng.savedFloor == 0 {
		return true
	}
	tables := eng.bdb.Tables()
	if !eng.compactions.MayDropDeletions(tables) {
		if eng.discardVersion > 0 {
			eng.discardVersion = 0
			eng.bdb.SetDiscardTs(0)
		}
		return false
	}
	for _, t := range tables {
		// Memtables are flushed in order; the newest version may be in two of them. A table
		// proves that older memtables are flushed only if its newest version was written after the
		// start, because a replay writes older ones again, and after the sweeper's last tombstone,
		// which has an old version.
		if t.MaxVersion > max(eng.versionAtOpen, eng.newestAtSweep.Load()) {
			flushed = max(flushed, t.MaxVersion-1)
		}
	}
	if to := min(eng.savedFloor, flushed); to > eng.discardVersion {
		eng.discardVersion = to
		eng.bdb.SetDiscardTs(to)
	}
	return eng.discardVersion == eng.savedFloor
}

// raiseFloor raises the floor to target, or to the oldest reader if that is lower.
func (eng *engineDir) raiseFloor(target uint64) (moved bool) {
	eng.pinMu.Lock()
	defer eng.pinMu.Unlock()
	target = min(target, eng.published.Load())
	for index := range eng.pins {
		target = min(target, index)
	}
	if target <= eng.floor.Load() {
		return false
	}
	eng.floor.Store(target)
	return true
}

// Members compare their digests at an index of a moment ago, and increments are smallest if Badger
// has their start. So the floor is one to two periods behind. A period ends after maxFloorDelay, or
// when it has lasted minFloorDelay and delayBytes were written.
const (
	maxFloorDelay = 10 * time.Minute
	minFloorDelay = 1250 * time.Millisecond
	delayBytes    = 8 << 20
)

// written counts the writes since the engine was opened: keys and values, in bytes, and versions.
type written struct {
	bytes, versions atomic.Int64
	// quietFor is for how many nanoseconds fewer than quietRate bytes a second were written.
	quietFor atomic.Int64
}

// sample has the published index and the counts of written at some time.
type sample struct {
	at              time.Time
	index           uint64
	bytes, versions int64
}

func (db *DB) sample() sample {
	return sample{time.Now(), db.Published(), db.written.bytes.Load(), db.written.versions.Load()}
}

// delayedIndex returns the highest floor that the delay allows. The caller holds floorMu.
func (db *DB) delayedIndex() uint64 {
	now := db.sample()
	longest := min(maxFloorDelay, db.opts.History.Retention/2) // nothing above the floor expires
	age := now.at.Sub(db.recent.at)
	switch {
	case db.opts.History.NoFloorDelay || failpoint.On("floor.no-delay"):
		db.released, db.recent = now, now
	case age >= longest, age >= minFloorDelay && now.bytes-db.recent.bytes >= delayBytes:
		db.released, db.recent = db.recent, now
	}
	return max(db.released.index, db.history.Start(), db.NeededFloor())
}

// skipFloorDelay lets the floor rise to the published index. The caller holds floorMu.
func (db *DB) skipFloorDelay() {
	db.released = db.sample()
	db.recent = db.released
}

// stored returns how many bytes and versions the tables have, uncompressed.
func (eng *engineDir) stored() (bytes, versions int64) { return sumTables(eng.bdb.Tables()) }

// storedInline is stored without the tables of blobs.
func (eng *engineDir) storedInline() (bytes, versions int64) {
	return sumTables(slices.DeleteFunc(eng.bdb.Tables(), hasOnlyBlobs))
}

func sumTables(tables []badger.TableInfo) (bytes, versions int64) {
	for _, t := range tables {
		bytes += int64(t.UncompressedSize)
		versions += int64(t.KeyCount)
	}
	return bytes, versions
}
