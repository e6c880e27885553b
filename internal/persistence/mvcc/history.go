package mvcc

import (
	"time"

	"github.com/neogan74/konsul/internal/filesys"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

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
	r := HistoryReport{Oldest: eng.floor.Load(), Limit: db.historyLimit(eng), FullBackup: backups.Full}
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
func (db *DB) historyLimit(eng *engineDir) int64 {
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
func (db *DB) keepBackups(eng *engineDir, keep, oldest uint64) uint64 {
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
				"backup_index", index, "limit_bytes", db.historyLimit(eng))
		}
	}
	return keep
}
