package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A label has the time and the message of an entry, and the author of its deletions. It is a record
// with a history, so the label of index N is that record in the state at N. See "Times" in
// DESIGN.md.

// Label gives the entry a label, which it completes and may keep. Call it after the entry's last
// write. With DroppedAt set to the entry's index, the history before the entry is removed.
//
// An entry that has written only "sys:" records gets no label, so a heartbeat adds nothing to
// the history. The exception is the first entry, whose label dates the empty state.
func (t *Tx) Label(label *record.Label) (err error) {
	if t.u.label == nil {
		t.u.label, err = readLabel(t)
		if err != nil {
			return err
		}
	}
	last := t.u.label
	// A deleted prefix counts even if it was empty: a replica with a range tombstone cannot tell.
	visible := len(t.prefixes.gone) > 0 || slices.ContainsFunc(t.touched, func(c *cell) bool {
		return last == nil || !bytes.HasPrefix(c.key, []byte(keys.SysPrefix))
	})
	// The leader gives one time to all entries that it appends together, so they share a label.
	shared := last != nil && last.Time == label.Time && last.Author == label.Author && last.Message == label.Message
	if label.DroppedAt == 0 && (!visible || shared) {
		return nil
	}
	label.DroppedAt = max(label.DroppedAt, last.GetDroppedAt())
	label.SortedFrom = t.index
	if last != nil && last.Time <= label.Time {
		label.SortedFrom = last.SortedFrom
	}
	value, err := keys.EncodeRecord(label)
	if err != nil {
		return fmt.Errorf("encoding the label: %w", err)
	}
	t.Set(keys.LabelKey(), value)
	t.u.label = label
	return nil
}

// readLabel returns the label of a state; nil if it has none.
func readLabel(state keys.Getter) (*record.Label, error) {
	label := new(record.Label)
	found, err := keys.Read(state, keys.LabelKey(), label)
	if err != nil || !found {
		return nil, err
	}
	return label, nil
}

// Label returns the label of the newest entry up to index that has one. It returns nil if there is
// none, or if index is before the history or after the view.
func (v *View) Label(index uint64) (*record.Label, error) {
	if index > v.index || index < min(v.db.history.start.Load(), v.index) {
		return nil, nil
	}
	label, err := v.labelAt(index)
	if errors.Is(err, ErrCompacted) {
		return nil, nil
	}
	return label, err
}

func (v *View) labelAt(index uint64) (*record.Label, error) {
	state, err := v.at(index)
	if err != nil {
		return nil, err
	}
	defer state.Close()
	return readLabel(state)
}

// IndexAt returns the newest index up to the view's whose label has a time up to t. So a time
// after the last write gives the view's index. If a leader's clock stepped back, so that t occurred
// twice, the result belongs to the second occurrence. The error is a CompactedError if the history
// has no such index.
func (v *View) IndexAt(t time.Time) (index uint64, err error) {
	err = v.sinceOldest(func(oldest uint64) error {
		index, err = v.indexAt(oldest, record.WallMicros(t))
		return err
	})
	return index, err
}

func (v *View) indexAt(oldest uint64, micros int64) (uint64, error) {
	tooOld := &CompactedError{Oldest: oldest}
	// Each round takes a range of indexes with sorted times, the newest range first.
	for end := v.index; ; {
		last, err := v.labelAt(end)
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
		first, err := v.labelAt(start)
		if err != nil {
			return 0, err
		}
		if first.GetTime() <= micros {
			return v.searchTime(start, end, micros)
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
func (v *View) searchTime(low, high uint64, micros int64) (uint64, error) {
	for high-low > 1 {
		middle := low + (high-low)/2
		label, err := v.labelAt(middle)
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
