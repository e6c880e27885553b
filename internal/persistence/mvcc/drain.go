package mvcc

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

// oldMemTableSize is the default of versions that did not store the size in state.json.
const oldMemTableSize = 16 << 20

// drainLogs turns logs into tables whose memtables were larger than the configured size. Badger would
// read them into a memtable that is too small, and end the process (skl.Arena, "Arena too small";
// badger issue 2002). So after a crash with a larger size the engine is opened with that size once and
// closed. The size is on disk before the first log that may need it.
func (eng *engineDir) drainLogs(db *DB, st *state, known, inBackground bool) error {
	size := db.opts.Badger.MemTableSize
	was, err := eng.largestMemTable(st, known)
	if err != nil {
		return err
	}
	if was > size {
		db.log.Info("making tables of the logs of larger memtables", "dir", eng.dir, "bytes", was, "now", size)
		if err := eng.openBadger(db, was); err != nil {
			return err
		}
		err := eng.bdb.Close()
		eng.unwatch()
		eng.guard.Store(nil)
		if err != nil {
			return fmt.Errorf("making tables of the logs in %s: %w", eng.dir, err)
		}
		if err := eng.damageErr(); err != nil { // it is in state.json, and must stay there
			return err
		}
		if err := eng.prepareLogs(st); err != nil {
			return err
		}
		if err := db.verifyOrGuard(eng, inBackground); err != nil {
			return err
		}
	}
	eng.memTableSize = size
	if !known || st.MemTableSize == size {
		return nil
	}
	st.MemTableSize = size
	return st.write(eng.dir)
}

// largestMemTable returns the memtable size that the logs in eng.dir may need; 0 if there are none.
func (eng *engineDir) largestMemTable(st *state, known bool) (int64, error) {
	logs, err := badgerfiles.LogFiles(eng.dir)
	if err != nil {
		return 0, err
	}
	longest := int64(0)
	for _, size := range logs {
		longest = max(longest, size)
	}
	switch {
	case !known || longest == 0:
		return 0, nil
	case st.MemTableSize > 0:
		return st.MemTableSize, nil
	}
	// Badger truncates a log to its records when it reads it, and a memtable of small records
	// takes up to twice as much as its log.
	return min(max(oldMemTableSize, 2*longest), maxMemTableSize), nil
}
