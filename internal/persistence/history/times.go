package history

import (
	"errors"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The label of index N is the record of the label in the state at N. See "Times" in DESIGN.md.

// Label returns the label of the newest entry up to index that has one. It returns nil if there is
// none, or if index is before the history or after the state.
func (r Reader) Label(index uint64) (*record.Label, error) {
	if index > r.index || index < min(r.h.start.Load(), r.index) {
		return nil, nil
	}
	label, err := r.labelAt(index)
	if errors.Is(err, ErrCompacted) {
		return nil, nil
	}
	return label, err
}

func (r Reader) labelAt(index uint64) (*record.Label, error) {
	state, err := r.state.At(index)
	if err != nil {
		return nil, err
	}
	defer state.Close()
	return keys.ReadLabel(state)
}

// IndexAt returns the newest index up to the state's whose label has a time up to t. So a time
// after the last write gives the state's index. If a leader's clock stepped back, so that t
// occurred twice, the result belongs to the second occurrence. The error is a CompactedError if the
// history has no such index.
func (r Reader) IndexAt(t time.Time) (index uint64, err error) {
	err = r.sinceOldest(func(oldest uint64) error {
		index, err = r.indexAt(oldest, record.WallMicros(t))
		return err
	})
	return index, err
}

func (r Reader) indexAt(oldest uint64, micros int64) (uint64, error) {
	tooOld := &CompactedError{Oldest: oldest}
	// Each round takes a range of indexes with sorted times, the newest range first.
	for end := r.index; ; {
		last, err := r.labelAt(end)
		if err != nil {
			return 0, err
		}
		if last == nil {
			return 0, tooOld
		}
		if last.Time <= micros {
			return end, nil
		}
		start := max(min(last.SortedFrom, end), oldest)
		first, err := r.labelAt(start)
		if err != nil {
			return 0, err
		}
		if first.GetTime() <= micros {
			return r.searchTime(start, end, micros)
		}
		tooOld = &CompactedError{Oldest: start, OldestTime: record.WallTime(first.GetTime())}
		if start == oldest {
			return 0, tooOld
		}
		end = start - 1
	}
}

// searchTime returns the last index with a time up to micros, by bisection. The times from low to
// high are sorted. That of low is at most micros, and that of high is later.
func (r Reader) searchTime(low, high uint64, micros int64) (uint64, error) {
	for high-low > 1 {
		middle := low + (high-low)/2
		label, err := r.labelAt(middle)
		if err != nil {
			return 0, err
		}
		if label.GetTime() <= micros {
			low = middle
		} else {
			high = middle
		}
	}
	return low, nil
}
