package mvcc

import (
	"time"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/filesys"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Floor returns the oldest index that can be read. It never decreases, except that Replace starts a new
// history at the snapshot's index.
func (db *DB) Floor() uint64 { return db.engine.Load().floor.Load() }

// AdvanceFloor lets Badger drop history up to the newest durable snapshot: a start applies the log from
// there again and must read the same state. It keeps what open readers and the history rule need. The
// floor is durable before Badger may drop anything. Any goroutine may call it.
func (db *DB) AdvanceFloor(newestSnapshot uint64) {
	db.floorMu.Lock()
	defer db.floorMu.Unlock()
	eng, err := db.acquire()
	if err != nil {
		return
	}
	defer eng.release()
	db.newestSnapshot.Store(max(newestSnapshot, db.newestSnapshot.Load()))
	target := min(newestSnapshot, keepFrom(db, eng))
	if !db.opts.Standalone {
		// After a power cut, versions above the durable index may be missing. The
		// replay writes them again, and reads the state that it starts from.
		target = min(target, eng.durable.Load())
	}
	if eng.raiseFloor(target) || eng.floor.Load() > eng.savedFloor {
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

// updateDiscardVersion lets Badger drop what is below the durable floor, as far as that is safe now
// (badgerfiles.MayDropDeletions), and reports whether that is all of it. Everything up to version
// flushed is known to be in tables; with 0 it finds that version itself. The caller holds floorMu,
// or has exclusive use of the engine.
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

// keepFrom returns the oldest index that the history rule keeps.
func keepFrom(db *DB, eng *engineDir) uint64 {
	h, published := db.opts.History, eng.published.Load()
	if db.lowSpace.Load() || failpoint.On("floor.no-history") {
		return published
	}
	keep := back(published, h.MinIndexes)
	if h.MinAge >= ageStep { // shorter than the time between two samples counts as none
		keep = min(keep, db.ages.indexAt(time.Now().Add(-h.MinAge)))
	}
	oldest := db.ages.indexWithin(db.written.bytes.Load(), historyLimit(db, eng))
	keep = max(keep, back(published, h.MaxIndexes), oldest)
	return min(keepBackups(db, eng, keep, oldest), published)
}

// stored returns how many bytes and versions the tables have, uncompressed.
func (eng *engineDir) stored() (bytes, versions int64) {
	for _, t := range eng.bdb.Tables() {
		bytes += int64(t.UncompressedSize)
		versions += int64(t.KeyCount)
	}
	return bytes, versions
}

// SetLowSpace sets whether the disk is short of space. While it is, no history is kept before the newest
// snapshot, because that would keep the space of deleted data in use.
func (db *DB) SetLowSpace(low bool) { db.lowSpace.Store(low) }

func back(index, by uint64) uint64 { return index - min(index, by) }

// HistoryReport describes how far back the history reaches, and its limits.
type HistoryReport struct {
	// Oldest is the oldest index that can be read.
	Oldest uint64
	// Age is the least time since that index was the newest.
	Age time.Duration
	// Bytes is the approximate size of the keys and values written since; Limit is the most that is kept.
	Bytes, Limit int64
	// FullBackup is the index of the newest full backup; 0 = none is known. Increments since
	// it are possible while it is not below Oldest.
	FullBackup uint64
}

// History reports on the history. Any goroutine may call it.
func (db *DB) History() (HistoryReport, error) {
	eng, err := db.acquire()
	if err != nil {
		return HistoryReport{}, err
	}
	defer eng.release()
	backups, err := eng.backups()
	if err != nil {
		return HistoryReport{}, err
	}
	r := HistoryReport{Oldest: eng.floor.Load(), Limit: historyLimit(db, eng), FullBackup: backups.Full}
	r.Bytes, _ = db.writtenSince(r.Oldest)
	if s, known := db.ages.since(r.Oldest); known {
		r.Age = time.Since(s.at)
	}
	return r, nil
}

// historyFiles: tables of the history may take a 1/historyFiles of the files and memory maps
// that the process may have.
const historyFiles = 8

// historyLimit returns how many bytes of keys and values the history may have now.
func historyLimit(db *DB, eng *engineDir) int64 {
	h := db.opts.History
	stored, _ := eng.stored()
	limit := max(h.MaxBytes, stored/historyShare)
	if eng.dir == "" || h.DiskShare == 0 {
		return limit
	}
	total, free, _, err := filesys.Space(eng.dir)
	if err != nil {
		return limit
	}
	held, _ := db.writtenSince(eng.floor.Load())
	return max(limit, min(total/100*int64(h.DiskShare), (free+held)/4, filesys.MaxFiles()/historyFiles*tableSize))
}

// backups reads which backups the next increments start from.
func (eng *engineDir) backups() (*record.Backups, error) {
	rec := new(record.Backups)
	txn := eng.bdb.NewTransactionAt(eng.published.Load(), false)
	defer txn.Discard()
	value, found, err := eng.get(txn, keys.BackupsKey())
	if err != nil || !found {
		return rec, err
	}
	return rec, keys.DecodeRecord(value, rec)
}

// keepBackups lowers keep to the oldest backup that increments may start from, but not below oldest,
// which is the limit by size.
func keepBackups(db *DB, eng *engineDir, keep, oldest uint64) uint64 {
	if db.opts.Standalone {
		return keep
	}
	b, err := eng.backups()
	if err != nil {
		db.log.Warn("reading which backups the history is kept for", "error", err)
		return eng.floor.Load() // drop nothing until that is known
	}
	for _, index := range []uint64{b.Full, b.Increment, b.Begun} {
		switch {
		case index == 0:
		case index >= oldest:
			keep = min(keep, index)
		case index >= eng.floor.Load() && db.lostBackup.Swap(index) != index:
			db.log.Warn("the history that an increment since this backup needs has grown over its bound and is dropped: take a full backup next, more often, or raise persistence.history_share",
				"backup_index", index, "limit_bytes", historyLimit(db, eng))
		}
	}
	return keep
}
