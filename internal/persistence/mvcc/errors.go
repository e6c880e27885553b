package mvcc

import (
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/history"
)

// The texts of the first group are part of the API. Code should still compare with errors.Is.
// Errors of the packages below are listed too, so that a caller need not know which part failed.
var (
	// ErrKeyNotFound: the key is absent.
	ErrKeyNotFound = errors.New("key not found")
	// ErrClosed: the engine is closed or closing.
	ErrClosed = errors.New("engine is closed")

	// ErrCompacted: the requested index is older than the history. See CompactedError.
	ErrCompacted = history.ErrCompacted
	// ErrFutureIndex: the requested index does not exist yet. See FutureIndexError.
	ErrFutureIndex = errors.New("index is newer than the newest")
	// ErrNoSpace: the disk is too full to continue safely.
	ErrNoSpace = errors.New("no space left for the engine")
	// ErrCorrupt: the engine's files are damaged. It is wrapped with the path; a
	// replicated node rebuilds with Reset and its snapshot.
	ErrCorrupt = badgerfiles.ErrCorrupt
	// ErrLocked: another process has the directory open. It is wrapped with the path.
	ErrLocked = errors.New("failed to open BadgerDB: Cannot acquire directory lock")
	// ErrStop, returned by the function given to a scan, ends it without an error.
	ErrStop = errors.New("stop")
	// ErrMaintaining: a compaction or a garbage collection is running already.
	ErrMaintaining = errors.New("a compaction or garbage collection is running already")
	// ErrBadConfig: options, or a configuration, that the engine does not support.
	ErrBadConfig = errors.New("bad persistence configuration")
)

// CompactedError has the oldest index that can still be read.
type CompactedError = history.CompactedError

// FutureIndexError has the newest index that can be read.
type FutureIndexError struct{ Newest uint64 }

func (e *FutureIndexError) Error() string {
	return fmt.Sprintf("%v: %d", ErrFutureIndex, e.Newest)
}

// Is makes errors.Is(err, ErrFutureIndex) hold.
func (e *FutureIndexError) Is(target error) bool { return target == ErrFutureIndex }
