package badgerfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// LogName returns the name of the log of memtable id.
func LogName(id uint64) string { return fmt.Sprintf("%05d.mem", id) }

// LogID returns the number in a log's name, from 1 on; 0 if name is not a log's.
func LogID(name string) uint64 {
	number, ok := strings.CutSuffix(name, ".mem")
	id, err := strconv.ParseUint(number, 10, 64)
	if !ok || err != nil {
		return 0
	}
	return id
}

// LogFiles lists the logs of memtables in dir with their lengths.
func LogFiles(dir string) (map[uint64]int64, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	logs := map[uint64]int64{}
	for _, e := range entries {
		id := LogID(e.Name())
		if id == 0 {
			continue
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		logs[id] = info.Size()
	}
	return logs, nil
}

// newestLog returns the highest number of a log that Badger writes or has written; 0 if there is
// none.
func newestLog(logs map[uint64]int64) (newest uint64) {
	for id, size := range logs {
		if size > 0 {
			newest = max(newest, id)
		}
	}
	return newest
}

// ActiveLog returns the number of the log that Badger writes to; 0 in memory, where dir is "".
func ActiveLog(dir string) (uint64, error) {
	if dir == "" {
		return 0, nil
	}
	logs, err := LogFiles(dir)
	return newestLog(logs), err
}

// AllocateLogs allocates disk blocks for size bytes to the active log in dir and the next ahead
// ones.
//
// Badger writes its logs through memory maps of sparse files. A write to a page that the disk has
// no block for ends the process with SIGBUS. So the next logs are created before Badger needs them:
// it treats an existing file of length 0 as a new one.
func AllocateLogs(dir string, ahead int, size int64) error {
	logs, err := LogFiles(dir)
	newest := newestLog(logs)
	if err != nil || newest == 0 {
		return err
	}
	for id := newest; id <= newest+uint64(ahead); id++ {
		if err := allocateLog(filepath.Join(dir, LogName(id)), id > newest, size); err != nil {
			return err
		}
	}
	return nil
}

func allocateLog(path string, create bool, size int64) error {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE
	}
	f, err := os.OpenFile(path, flags, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		return nil // flushed meanwhile
	}
	if err != nil {
		return err
	}
	err = filesys.Allocate(f, size)
	info, statErr := f.Stat()
	isEmpty := statErr == nil && info.Size() == 0
	if err != nil && create && isEmpty {
		// Badger must not find the file without its blocks. If Badger has just begun to use it,
		// the file has a length and stays.
		err = errors.Join(err, os.Remove(path))
	}
	if err == nil {
		_ = retainLog(path) // Logs.DurableOffsets reports it if this is not possible
	}
	return errors.Join(err, f.Close())
}

// FreeUnusedLogs frees the blocks that AllocateLogs gave to the next logs. Call it after the last
// write. Badger writes a table when it closes, and a full disk has only these blocks for it.
func FreeUnusedLogs(dir string) error {
	logs, err := LogFiles(dir)
	for id, size := range logs {
		if size == 0 { // a removal would free nothing, because the log has a second link
			err = errors.Join(err, os.Truncate(filepath.Join(dir, LogName(id)), 0))
		}
	}
	return err
}

// removeEmptyLogs removes logs of length 0 from dir, which Badger refuses to open. Such a log was
// allocated ahead, or Badger had truncated but not removed it when the process ended.
func removeEmptyLogs(dir string) error {
	logs, err := LogFiles(dir)
	if err != nil {
		return err
	}
	for id, size := range logs {
		if size == 0 {
			if err := os.Remove(filepath.Join(dir, LogName(id))); err != nil {
				return err
			}
		}
	}
	// A value log of length 0, created just before a power cut, is also an error for Badger.
	vlogs, err := filesys.Glob(dir, "*.vlog")
	if err != nil {
		return err
	}
	for _, path := range vlogs {
		if info, err := os.Stat(path); err == nil && info.Size() == 0 {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}
