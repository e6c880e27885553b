package badgerfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// Badger removes the log of a memtable when the memtable has become a table. If something else
// removes a log, Badger starts without its records. To distinguish the two cases, each log has a
// hard link:
//
//	00007.mem       Badger's
//	00007.mem.held  the hard link to the same file
//
// Badger truncates a log before it removes it (z.MmapFile.Delete), which shows under both names. So
// a hard link of length 0 means that the log was flushed, and one with content whose log is missing
// means that the log is lost. If both names are missing, a log that has a durable offset (LogState)
// is lost, too: a hard link is removed only when the log has no durable offset any more.
//
// A file system without hard links cannot detect lost logs.
const retainedSuffix = ".held"

// retainLog creates the hard link to the log at path. It is no error if the log is missing. An
// existing hard link then stays: it shows whether the log was flushed.
func retainLog(path string) error {
	err := os.Link(path, path+retainedSuffix)
	if errors.Is(err, fs.ErrExist) {
		err = replaceRetained(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// replaceRetained handles a hard link that exists already. It belongs to the log itself, or,
// in a copy of an engine directory, to another file.
func replaceRetained(path string) error {
	log, err := os.Stat(path)
	if err != nil {
		return err
	}
	retained, err := os.Stat(path + retainedSuffix)
	if err != nil || os.SameFile(log, retained) {
		return err
	}
	if err := os.Remove(path + retainedSuffix); err != nil {
		return err
	}
	return os.Link(path, path+retainedSuffix)
}

// RetainedLogs lists the logs in dir that have a hard link, with the lengths of these files.
func RetainedLogs(dir string) (map[string]int64, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	retained := map[string]int64{}
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), retainedSuffix)
		if info, err := e.Info(); ok && err == nil {
			retained[name] = info.Size()
		}
	}
	return retained, nil
}

// Prepare checks the logs and prepares them for Badger, which must not have opened them yet. A lost
// or damaged log is ErrCorrupt. The durable offsets of flushed logs are removed, and the result
// stored with save, before Badger can use their names again: otherwise the new log would be
// compared with the durable offset of the old one.
func (l *Logs) Prepare(save func(LogState) error) error {
	logs, err := LogFiles(l.dir)
	if err != nil {
		return err
	}
	retained, err := RetainedLogs(l.dir)
	if err != nil {
		return err
	}
	if err := l.findLost(logs, retained); err != nil {
		return err
	}
	if err := l.truncateFlushed(logs, retained); err != nil {
		return err
	}
	maps.DeleteFunc(logs, func(_ uint64, size int64) bool { return size == 0 })
	offsets := maps.Clone(l.Logs)
	maps.DeleteFunc(offsets, func(name string, _ int64) bool { return logs[LogID(name)] == 0 })
	if len(offsets) < len(l.Logs) {
		l.Logs = offsets
		if err := save(l.LogState); err != nil {
			return err
		}
	}
	if err := removeEmptyLogs(l.dir); err != nil {
		return err
	}
	l.firstOwn = newestLog(logs) + 1
	if err := l.RemoveRetained(); err != nil {
		return err
	}
	for id := range logs {
		_ = retainLog(filepath.Join(l.dir, LogName(id))) // DurableOffsets reports it if this is not possible
	}
	return l.verify()
}

// findLost compares the logs with the durable offsets and the hard links.
func (l *Logs) findLost(logs map[uint64]int64, retained map[string]int64) error {
	for name, size := range retained {
		if size > 0 && logs[LogID(name)] == 0 {
			return fmt.Errorf("%w: %s is missing, and its records are in no table",
				ErrCorrupt, filepath.Join(l.dir, name))
		}
	}
	for name, offset := range l.Logs {
		_, hasLink := retained[name]
		hadRecords := offset > logHeaderLen
		bothNamesMissing := logs[LogID(name)] == 0 && !hasLink
		if l.Retained && hadRecords && bothNamesMissing {
			return fmt.Errorf("%w: %s is missing, with %d bytes that were durable",
				ErrCorrupt, filepath.Join(l.dir, name), offset)
		}
	}
	return nil
}

// truncateFlushed truncates logs whose memtables were flushed, as Badger does: memtables are
// flushed in order, so if a log with records was flushed, all logs before it were.
//
// While an iterator uses memtables their logs stay, and when it ends Badger removes the newest
// first. If the process ends at that moment, an old log exists without a later one, and Badger
// would replay it. If the later log had a deletion of a key in the old one, and a compaction has
// dropped both, the key would exist again.
//
// Either the durable offset of the missing log shows that it had records, or the remaining log is
// marked as flushed (markFlushed). If neither is true, the deletion was written after the durable
// offsets were stored, and the start applies it again.
func (l *Logs) truncateFlushed(logs map[uint64]int64, retained map[string]int64) error {
	newest := uint64(0) // logs below this number were flushed
	for name, offset := range l.Logs {
		linkSize, hasLink := retained[name]
		flushed := hasLink && linkSize == 0 && logs[LogID(name)] == 0
		hadRecords := offset > logHeaderLen
		switch {
		case offset == flushedOffset:
			newest = max(newest, LogID(name)+1)
		case flushed && hadRecords:
			newest = max(newest, LogID(name))
		}
	}
	for id, size := range logs {
		if size == 0 || id >= newest {
			continue
		}
		// The hard link first: in a copy of a directory it may be another file.
		path := filepath.Join(l.dir, LogName(id))
		if err := os.Truncate(path+retainedSuffix, 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.Truncate(path, 0); err != nil {
			return err
		}
		if err := filesys.Sync(path); err != nil { // before its offset is removed
			return err
		}
		logs[id] = 0
	}
	return nil
}

// RemoveRetained removes the hard links of logs that were flushed and have no durable offset.
func (l *Logs) RemoveRetained() error {
	if l.dir == "" {
		return nil
	}
	retained, err := RetainedLogs(l.dir)
	if err != nil {
		return err
	}
	for name, size := range retained {
		if _, recorded := l.Logs[name]; size > 0 || recorded {
			continue
		}
		path := filepath.Join(l.dir, name)
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			continue // allocated ahead, or Badger is removing it
		}
		if err := os.Remove(path + retainedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
