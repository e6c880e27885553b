package badgerfiles

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// Sync fsyncs all data that was written to Badger before the call. Badger's own Sync covers the log
// of the active memtable only, not the logs of full memtables that wait for their flush.
//
// That data is in a log (*.mem) in the directory, or in a table. Badger
// removes a log only after its table was written, msynced (table.CreateTable) and entered in the
// fsynced MANIFEST (levelsController.addLevel0Table before memTable.DecrRef, db.go flushMemtable);
// compactions keep the same order. So a log that is missing when Sync opens it is no loss. Tables
// are fsynced as well, once each. Their names must be durable too, so the directory is synced last.
func (l *Logs) Sync(ctx context.Context) error {
	if l.dir == "" {
		return nil
	}
	// New files may appear meanwhile, with newer versions, or as the tables of logs that were
	// removed: repeat until there are no new ones.
	done := map[string]bool{}
	for {
		names, err := l.unsynced(done)
		if err != nil {
			return err
		}
		if len(names) == 0 {
			return filesys.Sync(l.dir)
		}
		for _, name := range names {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := filesys.Sync(filepath.Join(l.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			done[name] = true
			if filepath.Ext(name) == ".sst" { // never written again
				l.synced[name] = true
			}
		}
	}
}

// unsynced lists the files that Sync has not fsynced yet, and drops removed tables from synced.
func (l *Logs) unsynced(done map[string]bool) ([]string, error) {
	entries, err := os.ReadDir(l.dir)
	if err != nil {
		return nil, err
	}
	var names []string
	tables := make(map[string]bool, len(l.synced))
	for _, e := range entries {
		name := e.Name()
		switch filepath.Ext(name) {
		case ".sst":
			if l.synced[name] {
				tables[name] = true
				continue
			}
		case ".mem", ".vlog":
		default:
			if name != "MANIFEST" && name != "KEYREGISTRY" && name != "DISCARD" {
				continue
			}
		}
		if !done[name] {
			names = append(names, name)
		}
	}
	l.synced = tables
	return names, nil
}
