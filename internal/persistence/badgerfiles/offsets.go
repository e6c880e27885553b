package badgerfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
)

// Badger treats the first record that it cannot read in a memtable's log as the end of the log,
// ignores the rest, and starts. That is right for a record that a crash left half written, but
// loses durable records without an error if the file is damaged. So the engine records for each log
// up to which byte it must be readable (DurableOffsets), and reads it that far before Badger opens
// it (Prepare).

// LogState is the metadata of the logs. The engine stores it in a separate file.
type LogState struct {
	// Logs has the durable offset of each log: the length of its synced part, in bytes.
	Logs map[string]int64 `json:"logs,omitempty"`
	// Retained is true if each log in Logs had a hard link when it was recorded; see retainLog.
	Retained bool `json:"held,omitempty"`
}

// flushedOffset is the durable offset of a log that still exists although its memtable was flushed;
// see truncateFlushed.
const flushedOffset = -1

// Logs are the logs of one engine directory. For an engine in memory the directory is "", and all
// methods do nothing. The methods are not safe for concurrent use.
type Logs struct {
	LogState
	dir string
	key []byte // the engine's encryption key; nil for none
	// firstOwn is the lowest number of a log that did not exist at the start.
	firstOwn uint64
	// synced are the tables that are known to be durable.
	synced map[string]bool
}

// NewLogs returns the Logs of dir, whose recorded state is st.
func NewLogs(dir string, key []byte, st LogState) *Logs {
	return &Logs{LogState: st, dir: dir, key: key, synced: map[string]bool{}}
}

// verify reads each log up to its durable offset. It classifies errors with readError.
func (l *Logs) verify() error {
	for name, offset := range l.Logs {
		path := filepath.Join(l.dir, filepath.Base(name))
		if err := verifyLog(path, offset); err != nil {
			return readError(path, err)
		}
	}
	return nil
}

func verifyLog(path string, offset int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() // only read
	r := newLogReader(f, logHeaderLen)
	for r.at < offset {
		if _, err := r.record(); err != nil {
			return fmt.Errorf("at byte %d of %d that were durable: %w", r.at, offset, err)
		}
	}
	return nil
}

// DurableOffsets finds up to which byte each log holds records of versions up to index, all of
// which were written. The caller stores the result durably and then sets it, or calls KeepBoth.
func (l *Logs) DurableOffsets(index uint64) (next LogState, err error) {
	if l.dir == "" {
		return next, nil
	}
	logs, err := LogFiles(l.dir)
	if err != nil {
		return next, err
	}
	next = LogState{Logs: make(map[string]int64, len(logs)), Retained: true}
	for id, size := range logs {
		if size == 0 {
			continue
		}
		name := LogName(id)
		next.Retained = retainLog(filepath.Join(l.dir, name)) == nil && next.Retained
		offset, err := findOffset(filepath.Join(l.dir, name), max(l.Logs[name], logHeaderLen), index, l.key)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errLogEmpty) {
			continue // flushed meanwhile: Badger truncates a log before it removes it
		}
		if err != nil {
			return LogState{}, fmt.Errorf("reading %s: %w", name, err)
		}
		next.Logs[name] = offset
	}
	return next, l.markFlushed(logs, next.Logs)
}

// KeepBoth merges the previous state into the current one. Call it if storing the current state
// failed, because the disk may then have either state.
func (l *Logs) KeepBoth(before LogState) {
	maps.Copy(l.Logs, before.Logs)
	l.Retained = l.Retained && before.Retained
}

// markFlushed flags the logs whose memtables were flushed: logs are numbered in order, and
// memtables are flushed in that order, so all logs before a missing one were flushed. Logs that
// existed at the start prove nothing: Badger first turns them into tables.
func (l *Logs) markFlushed(logs map[uint64]int64, offsets map[string]int64) error {
	newest, missing := newestLog(logs), uint64(0)
	oldest := newest
	for id, size := range logs {
		if size > 0 {
			oldest = min(oldest, id)
		}
	}
	for id := max(l.firstOwn, oldest); id < newest; id++ {
		if logs[id] == 0 {
			missing = id
		}
	}
	if missing == 0 {
		return nil
	}
	// It may have been created while the directory was read. Then it exists now.
	again, err := LogFiles(l.dir)
	if err != nil || again[missing] > 0 {
		return err
	}
	for name := range offsets {
		if LogID(name) < missing {
			offsets[name] = flushedOffset
		}
	}
	return nil
}

// findOffset returns the end of the records up to index. A record begins at byte from.
func findOffset(path string, from int64, index uint64, key []byte) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close() // only read
	r := newLogReader(f, from)
	if err := r.findKey(f, filepath.Dir(path), key); err != nil {
		return 0, err
	}
	for {
		at := r.at
		version, err := r.record()
		if errors.Is(err, errLogRecord) || (err == nil && version > index) {
			return at, nil
		}
		if err != nil {
			return 0, err
		}
	}
}
