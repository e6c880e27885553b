package mvcc

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

// drainLogs turns logs into tables whose memtables were larger than the configured size. Badger
// would read them into a memtable that is too small, and end the process (skl.Arena, "Arena too
// small"; badger issue 2002). So after a crash with a larger size the engine is opened with that
// size once and closed. The size is on disk before the first log that may need it.
func (eng *engineDir) drainLogs(db *DB, st *state, known, inBackground bool) error {
	size := db.opts.Badger.MemTableSize
	was, err := eng.largestMemTable(st)
	if err != nil {
		return err
	}
	if was > size {
		db.log.Info("flushing logs that were written with a larger memtable size", "dir", eng.dir, "bytes", was, "now", size)
		if err := eng.openBadger(db, was); err != nil {
			return err
		}
		err := eng.bdb.Close()
		eng.unwatch()
		eng.guard.Closed()
		if err != nil {
			return fmt.Errorf("flushing the logs in %s to tables: %w", eng.dir, err)
		}
		if err := eng.damageErr(); err != nil { // the damage is in state.json, and must stay there
			return err
		}
		if err := eng.prepareLogs(st); err != nil {
			return err
		}
		if err := db.verifyAtOpen(eng, inBackground); err != nil {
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
func (eng *engineDir) largestMemTable(st *state) (int64, error) {
	logs, err := badgerfiles.LogFiles(eng.dir)
	if err != nil {
		return 0, err
	}
	for _, size := range logs {
		if size > 0 {
			return st.MemTableSize, nil
		}
	}
	return 0, nil
}
