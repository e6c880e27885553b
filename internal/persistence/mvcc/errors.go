package mvcc

import (
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// The texts of ErrKeyNotFound and ErrClosed are part of the API. Code should still compare with
// errors.Is.
var (
	// ErrKeyNotFound: the key is absent.
	ErrKeyNotFound = errors.New("key not found")
	// ErrFutureIndex: the requested index does not exist yet. See FutureIndexError.
	ErrFutureIndex = errors.New("index is newer than the newest")
	// ErrStop, returned by the function given to a scan, ends it without an error.
	ErrStop = errors.New("stop")
	// ErrMaintaining: a compaction or a garbage collection is running already.
	ErrMaintaining = errors.New("a compaction or garbage collection is running already")
)

// These errors are described where they are defined. They are listed here so that a caller need not
// know which part of the engine has failed.
var (
	ErrCompacted  = history.ErrCompacted
	ErrClosed     = store.ErrClosed
	ErrNoSpace    = store.ErrNoSpace
	ErrCorrupt    = store.ErrCorrupt
	ErrLocked     = store.ErrLocked
	ErrBadConfig  = store.ErrBadConfig
	ErrSuperseded = store.ErrSuperseded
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
