package badgerfiles

import (
	"time"

	"github.com/dgraph-io/badger/v4"
)

// Badger has no API to follow or pause a compaction. It logs each step with one of these formats,
// in the goroutine that does the step, and waits for the logger. The tests in watcher_test.go
// provoke each line, so they fail if a new version of Badger changes its text, arguments or order.
const (
	// lineTable: a part of a compaction has read the keys for one table, and creates it next.
	lineTable = "[%d] LOG Compact. Added %d keys. Skipped %d keys. Iteration took: %v"
	// lineRead: a part has read all of its keys. The old tables are still in place.
	lineRead = "Discard stats: %v"
	// lineDone: the new tables have replaced the old ones.
	lineDone = "[Compactor: %d] Compaction for level: %d DONE"
	// lineFailed: the compaction has ended without a change.
	lineFailed = "[Compactor: %d] LOG Compact FAILED with error: %+v: %+v"

	// flattener is the compactor's id in these lines during Flatten.
	flattener = 175
)

// Watcher is a badger.Logger that follows the compactions of one engine.
type Watcher struct {
	badger.Logger
	Compactions *Compactions
	Throttle    *Throttle
	Guard       *Guard
}

// Debugf implements badger.Logger.
func (w Watcher) Debugf(format string, args ...any) {
	switch format {
	case lineTable:
		compactor, _ := args[0].(int)
		if keys, _ := args[1].(uint64); keys > 0 {
			w.Compactions.beginTable(compactor)
		}
		took, _ := args[3].(time.Duration)
		w.Throttle.beforeTable(compactor, took)
	case lineRead:
		w.Guard.verifyCompaction()
	case lineDone:
		compactor, _ := args[0].(int)
		w.Compactions.end(compactor)
	}
	w.Logger.Debugf(format, args...)
}

// Warningf implements badger.Logger.
func (w Watcher) Warningf(format string, args ...any) {
	if format == lineFailed {
		compactor, _ := args[0].(int)
		w.Compactions.fail(compactor)
	}
	w.Logger.Warningf(format, args...)
}
