package mvcc

import (
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Counts is how many user keys and services exist.
type Counts struct{ Keys, Services uint64 }

// Counts returns the counts at the published index. Commit maintains them. They are exact if
// every start applies the log again from the index of the counts given to SetCounts. Keys that
// a range tombstone hides count until the sweeper has subtracted them, after a second for some
// millions.
func (db *DB) Counts() Counts {
	eng := db.engine.Load()
	return Counts{Keys: count(eng.keys.Load()), Services: count(eng.services.Load())}
}

// CountsPending reports whether Counts still includes keys that a range tombstone hides. If not,
// Counts is exact until the next Commit.
func (db *DB) CountsPending() bool {
	r := db.engine.Load().ranges.Load()
	return r != nil && slices.ContainsFunc(r.list, func(x rangeTombstone) bool { return x.uncounted })
}

// SetCounts sets the counts at the index from which entries are applied next: at the start, from
// the snapshot's header. Replace sets them by itself.
func (db *DB) SetCounts(c Counts) {
	eng := db.engine.Load()
	// c already excludes the keys that range tombstones hide.
	eng.changeRanges(func(list []rangeTombstone) []rangeTombstone {
		for i := range list {
			list[i].uncounted = false
		}
		eng.setCounts(c)
		return list
	})
}

// Counted reports whether SetCounts was called since the engine was opened.
func (db *DB) Counted() bool { return db.engine.Load().counted.Load() }

func (eng *engineDir) setCounts(c Counts) {
	eng.counted.Store(true)
	eng.keys.Store(int64(c.Keys))
	eng.services.Store(int64(c.Services))
}

func count(n int64) uint64 { return uint64(max(n, 0)) }

// CountAt counts by reading, for a start without a snapshot that has the counts.
func (v *View) CountAt() (Counts, error) {
	var c Counts
	err := v.ScanKeys([]byte(keys.KVPrefix), nil, func([]byte) error { c.Keys++; return nil })
	if err != nil {
		return Counts{}, err
	}
	err = v.ScanKeys([]byte(keys.ServicePrefix), nil, func([]byte) error { c.Services++; return nil })
	return c, err
}
