package store

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

// drainLogs flushes the logs of memtables that were larger than the configured size. Badger
// would read them into a memtable that is too small, and end the process (skl.Arena, "Arena too
// small"; badger issue 2002). So after a crash with a larger size the engine is opened with that
// size once and closed. The size is on disk before the first log that may need it.
func (d *Dir) drainLogs(st *state, known, inBackground bool) error {
	size := d.store.opts.Badger.MemTableSize
	was, err := d.largestMemTable(st)
	if err != nil {
		return err
	}
	if was > size {
		d.store.log.Info("flushing logs that were written with a larger memtable size",
			"dir", d.path, "bytes", was, "now", size)
		if err := d.openBadger(was); err != nil {
			return err
		}
		err := d.bdb.Close()
		d.closeOwnFiles()
		d.guard.Closed()
		if err != nil {
			return fmt.Errorf("flushing the logs in %s to tables: %w", d.path, err)
		}
		if err := d.Damage(); err != nil { // the damage is in state.json, and must stay there
			return err
		}
		if err := d.prepareLogs(st); err != nil {
			return err
		}
		if err := d.verifyAtOpen(inBackground); err != nil {
			return err
		}
	}
	d.memTableSize = size
	if !known || st.MemTableSize == size {
		return nil
	}
	st.MemTableSize = size
	return st.write(d.path)
}

// largestMemTable returns the memtable size that the logs in d.path may need; 0 if there are none.
func (d *Dir) largestMemTable(st *state) (int64, error) {
	logs, err := badgerfiles.LogFiles(d.path)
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
