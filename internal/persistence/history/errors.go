package history

import (
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/persistence/changelog"
)

// ErrCompacted means that the requested index is older than the history. See CompactedError.
var ErrCompacted = errors.New("index is older than the history")

// CompactedError has the oldest index that can still be read.
type CompactedError struct {
	Oldest uint64
	// OldestTime is the time of that index. Only Reader.IndexAt sets it, if it is known.
	OldestTime time.Time
}

func (e *CompactedError) Error() string {
	return fmt.Sprintf("%v: the oldest is %d", ErrCompacted, e.Oldest)
}

// Is makes errors.Is(err, ErrCompacted) hold.
func (e *CompactedError) Is(target error) bool { return target == ErrCompacted }

// asCompacted turns the error for missing changes of a log into a CompactedError.
func (h *History) asCompacted(l *namedLog, err error) error {
	if errors.Is(err, changelog.ErrMissing) {
		return &CompactedError{Oldest: h.oldest(l, h.Recorded())}
	}
	return err
}
