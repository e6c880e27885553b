package mvcc

import (
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/failpoint"
)

// Floor returns the oldest index that can be read. It never decreases, except that Replace starts a
// new history at the snapshot's index.
func (db *DB) Floor() uint64 { return db.engine.Load().floor.Load() }

// AdvanceFloor lets Badger drop history up to the newest durable snapshot: a start applies the log
// from there again and must read the same state. It keeps the versions that open readers and the
// history rule need. The floor is durable before Badger may drop anything. Any goroutine may call
// it.
func (db *DB) AdvanceFloor(newestSnapshot uint64) {
	db.floorMu.Lock()
	defer db.floorMu.Unlock()
	eng, err := db.acquire()
	if err != nil {
		return
	}
	defer eng.release()
	db.newestSnapshot.Store(max(newestSnapshot, db.newestSnapshot.Load()))
	// After a power cut, versions above the durable index may be missing. The replay writes them
	// again, and reads the state that it starts from.
	target := min(newestSnapshot, db.keepFrom(eng), eng.durable.Load())
	raised := eng.raiseFloor(target)
	unsaved := eng.floor.Load() > eng.savedFloor // also after an earlier call has failed
	if raised || unsaved {
		failpoint.Hit("floor.after-raise")
		eng.stateMu.Lock()
		err = eng.writeState()
		eng.stateMu.Unlock()
		if err != nil {
			// The new floor applies to readers already. Badger keeps more than it must,
			// and the next call tries again.
			db.log.Error("history is not trimmed", "error", err)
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

// pinFloor keeps the whole history until unpin is called with the result, which is the floor.
func (eng *engineDir) pinFloor() uint64 {
	eng.pinMu.Lock()
	defer eng.pinMu.Unlock()
	floor := eng.floor.Load()
	eng.pins[floor]++
	return floor
}

// keepFrom returns the oldest index that the history rule keeps.
func (db *DB) keepFrom(eng *engineDir) uint64 {
	h, published := db.opts.History, eng.published.Load()
	if db.lowSpace.Load() || failpoint.On("floor.no-history") {
		return published
	}
	keep := back(published, h.MinIndexes)
	oldest := db.ages.indexWithin(db.written.bytes.Load(), db.historyLimit(eng))
	if h.MinAge >= ageStep { // an age below the time between two samples counts as 0
		byAge := db.ages.indexAt(time.Now().Add(-h.MinAge))
		keep = min(keep, byAge)
		db.reportHeavyKey(eng, oldest > byAge)
	}
	keep = max(keep, back(published, h.MaxIndexes), oldest)
	keep = db.keepBackups(eng, keep, oldest)
	if k := db.kept.Load(); k != nil && time.Now().Before(k.until) {
		keep = min(keep, k.index)
	}
	keep = max(keep, db.dropBefore.Load())
	return min(db.limitByHotKey(eng, keep), published)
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

// SetLowSpace sets whether the disk is short of space. While it is, no history is kept before the
// newest snapshot, because that would keep the space of deleted data in use.
func (db *DB) SetLowSpace(low bool) { db.lowSpace.Store(low) }

// DropHistory exempts everything before the published index from the history rule. The floor
// follows with the next snapshot, as far as open views allow.
func (db *DB) DropHistory() { db.dropBefore.Store(db.Published()) }

// keptIndex is the last request of KeepHistory.
type keptIndex struct {
	index uint64
	until time.Time
}

// KeepHistory keeps the history since index for d, beyond its limits. It replaces the previous
// call. SetLowSpace, DropHistory and History.KeyMemory have precedence.
func (db *DB) KeepHistory(index uint64, d time.Duration) {
	db.floorMu.Lock() // wait for an AdvanceFloor in progress while the caller's view is still open
	defer db.floorMu.Unlock()
	db.kept.Store(&keptIndex{index, time.Now().Add(d)})
}

func back(index, by uint64) uint64 { return index - min(index, by) }
