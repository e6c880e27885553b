package mvcc

import (
	"bytes"
	"context"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// HistoryReport describes how far back the history reaches, and its limits.
type HistoryReport struct {
	// Oldest is the oldest index that can be read.
	Oldest uint64
	// Age is the minimum time since that index was the newest.
	Age time.Duration
	// Bytes is the approximate size of the keys and values written since; Limit is the most that is
	// kept.
	Bytes, Limit int64
	// FullBackup is the index of the newest full backup that is not continuous; 0 = none is known.
	// Increments since it are possible while it is not below Oldest.
	FullBackup uint64
	// HotKey is the stored key that makes the history shorter than its rule, because it has reached
	// History.KeyMemory; nil if there is none. It may contain a secret: show keys.Describe of it.
	HotKey []byte
	// HeavyKey is the same for a key whose versions fill Limit.
	HeavyKey []byte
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
	if hot := eng.hot.limiting.Load(); hot != nil {
		r.HotKey = hot.key
	}
	if heavy := eng.heavy.limiting.Load(); heavy != nil {
		r.HeavyKey = *heavy
	}
	return r, nil
}

// HistoryBytes returns the uncompressed size of the stored versions of users' keys that a later
// version replaces. It reads all keys.
func (db *DB) HistoryBytes(ctx context.Context) (size int64, err error) {
	v, err := db.View()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	if err := db.waitSwept(ctx, v.engine, nil, 0, v.index); err != nil {
		return 0, err
	}
	it := v.engine.iterate(v.disk(), badger.IteratorOptions{Prefix: []byte(keys.KVPrefix), AllVersions: true})
	defer it.Close()
	var last []byte
	for it.Rewind(); it.Valid(); it.Next() {
		if err := db.interrupted(ctx); err != nil {
			return 0, err
		}
		if item := it.Item(); !bytes.Equal(item.Key(), last) {
			last = item.KeyCopy(last)
		} else if !item.IsDeletedOrExpired() {
			size += recordSize(item)
		}
	}
	return size, it.Err()
}

// historyFiles: tables of the history may take a 1/historyFiles of the files and memory maps
// that the process may have.
const historyFiles = 8

// historyLimit returns how many bytes of keys and values the history may have now.
func (db *DB) historyLimit(eng *engineDir) int64 {
	stored, _ := eng.stored()
	share, most := db.historySpace(eng)
	return max(db.opts.History.MaxBytes, stored/historyShare, min(share, most))
}

// historySpace returns the history's share of the disk, and the most that the free space and the
// limit of open files allow, in bytes. Both are 0 in memory.
func (db *DB) historySpace(eng *engineDir) (share, most int64) {
	if eng.dir == "" {
		return 0, 0
	}
	total, free, _, err := filesys.Space(eng.dir)
	if err != nil {
		return 0, 0
	}
	held, _ := db.writtenSince(eng.floor.Load())
	return total / 100 * int64(db.opts.History.DiskShare), min((free+held)/4, filesys.MaxFiles()/historyFiles*tableSize)
}

// chainGrace is how long the history for continuous backups may exceed historyLimit. Otherwise
// heavy writes would turn each increment into a full backup.
const chainGrace = 5 * time.Minute

// chainLimit is historyLimit for continuous backups.
func (db *DB) chainLimit(eng *engineDir) int64 {
	limit := db.historyLimit(eng)
	_, most := db.historySpace(eng)
	recent, _ := db.writtenSince(db.ages.indexAt(time.Now().Add(-chainGrace)))
	return max(limit, min(limit+recent, most))
}

// Backups returns the backups that the next increments start from. Any goroutine may call it.
func (db *DB) Backups() (*record.Backups, error) {
	eng, err := db.acquire()
	if err != nil {
		return nil, err
	}
	defer eng.release()
	return eng.backups()
}

// backups reads which backups the next increments start from.
func (eng *engineDir) backups() (*record.Backups, error) {
	rec := new(record.Backups)
	txn := eng.bdb.NewTransactionAt(eng.published.Load(), false)
	defer txn.Discard()
	item, found, err := eng.get(txn, keys.BackupsKey())
	if err != nil || !found {
		return rec, err
	}
	return rec, keys.DecodeRecord(item.Value, rec)
}

// keepBackups lowers keep to the oldest backup that increments may start from, but not below
// oldest, which is the limit by size. Continuous backups have chainLimit instead.
func (db *DB) keepBackups(eng *engineDir, keep, oldest uint64) uint64 {
	b, err := eng.backups()
	if err != nil {
		db.log.Warn("cannot read the backups that the history is kept for", "error", err)
		return eng.floor.Load() // drop nothing until that is known
	}
	floor := max(eng.floor.Load(), 1) // no increment can start below this index
	for _, index := range []uint64{b.ChainBase, b.ChainTip} {
		if index >= floor && index < keep && index >= db.ages.indexWithin(db.written.bytes.Load(), db.chainLimit(eng)) {
			keep = index
		}
	}
	for _, index := range []uint64{b.Full, b.Increment, b.Begun} {
		switch {
		case index < floor:
		case index >= oldest:
			keep = min(keep, index)
		case db.lostBackup.Swap(index) != index:
			db.log.Warn("dropping the history for increments since this backup, because it exceeds its limit: take a full backup next, take backups more often, or raise persistence.history_share",
				"backup_index", index, "limit_bytes", db.historyLimit(eng))
		}
	}
	return keep
}
