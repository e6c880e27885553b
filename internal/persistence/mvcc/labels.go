package mvcc

import (
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A label has the wall-clock time of an entry, and the author of its deletions. Labels are
// versions of stored keys, so they are replicated, and they are dropped with the history that they
// describe. See "Times" in DESIGN.md.

// Label gives the entry a time, in microseconds since 1970, an author and a message. Call it
// after the entry's last write. An entry that has written nothing gets no label.
func (t *Tx) Label(micros int64, author, message string) error {
	if len(t.touched) == 0 && len(t.ranges) == 0 {
		return nil
	}
	last, err := t.lastLabel()
	if err != nil {
		return err
	}
	continues := last != nil && sameBlock(last.SortedFrom, t.index) && last.Time <= micros
	if continues && last.Time == micros && last.Author == author && last.Message == message {
		// The leader gives one time to all entries that it appends together, so they share a label.
		t.u.label = last
		return nil
	}
	label := &record.Label{Time: micros, Author: author, Message: message, SortedFrom: t.index}
	if continues {
		label.SortedFrom = last.SortedFrom
	}
	value, err := keys.EncodeRecord(label)
	if err != nil {
		return fmt.Errorf("encoding the label: %w", err)
	}
	t.Set(keys.LabelKey(t.index), value)
	t.u.label = label
	return nil
}

// lastLabel returns the newest label before this entry, if it is in the entry's block. Otherwise
// it returns nil or a label of another block.
func (t *Tx) lastLabel() (*record.Label, error) {
	if t.u.label != nil {
		return t.u.label, nil
	}
	label := new(record.Label)
	found, err := keys.Read(t, keys.LabelKey(t.index), label)
	if err != nil || !found {
		return nil, err
	}
	return label, nil
}

func sameBlock(a, b uint64) bool { return a/keys.LabelBlock == b/keys.LabelBlock }

// Label returns the label of the newest entry up to index that has written a record. It returns
// nil if there is none, or if index is before the history or after the view.
func (v *View) Label(index uint64) (*record.Label, error) {
	if v.engine == nil {
		return nil, ErrClosed
	}
	floor := v.engine.pinFloor()
	defer v.engine.unpin(floor)
	if index < floor || index > v.index {
		return nil, nil
	}
	return v.engine.labelAt(index)
}

// labelAt is View.Label for an index whose history the caller has pinned.
func (eng *engineDir) labelAt(index uint64) (*record.Label, error) {
	txn := eng.bdb.NewTransactionAt(index, false)
	defer txn.Discard()
	var newest *record.Label
	// The key of the index's block usually has the label. If the block has none yet, the search
	// continues with the blocks before it.
	for i := range min(keys.LabelKeys, index/keys.LabelBlock+1) {
		inBlock := index - i*keys.LabelBlock
		key := keys.LabelKey(inBlock)
		item, found, err := eng.get(txn, key)
		if err != nil {
			return nil, err
		}
		if !found {
			continue
		}
		label := new(record.Label)
		if err := keys.DecodeAt(key, item.Value, label); err != nil {
			return nil, err
		}
		if sameBlock(label.SortedFrom, inBlock) {
			return label, nil
		}
		if label.SortedFrom > newest.GetSortedFrom() {
			newest = label
		}
	}
	return newest, nil
}

// IndexAt returns the newest index up to the view's whose label has a time up to t. So a time
// after the last write gives the view's index. If a leader's clock stepped back, so that t occurred
// twice, the result belongs to the second occurrence. The error is a CompactedError if the history
// has no such index.
func (v *View) IndexAt(t time.Time) (uint64, error) {
	if v.engine == nil {
		return 0, ErrClosed
	}
	floor := v.engine.pinFloor()
	defer v.engine.unpin(floor)
	micros := record.WallMicros(t)
	tooOld := &CompactedError{Oldest: floor}
	// Each round takes a range of indexes with sorted times, the newest range first.
	for end := v.index; ; {
		last, err := v.engine.labelAt(end)
		if err != nil {
			return 0, err
		}
		if last == nil {
			return 0, tooOld
		}
		if last.Time <= micros {
			return end, nil
		}
		start := max(last.SortedFrom, floor)
		first, err := v.engine.labelAt(start)
		if err != nil {
			return 0, err
		}
		if first.GetTime() <= micros {
			return v.engine.searchTime(start, end, micros)
		}
		tooOld = &CompactedError{Oldest: start, OldestTime: record.WallTime(first.GetTime())}
		if start == floor {
			return 0, tooOld
		}
		end = start - 1
	}
}

// searchTime returns the last index with a time up to micros, by bisection. The times from low to
// high are sorted. That of low is at most micros, and that of high is later.
func (eng *engineDir) searchTime(low, high uint64, micros int64) (uint64, error) {
	for high-low > 1 {
		middle := low + (high-low)/2
		label, err := eng.labelAt(middle)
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

// labelDeletions sets the labels of the deletions among changes, which are in order of index. The
// caller has pinned their history.
func (eng *engineDir) labelDeletions(changes []Change) (err error) {
	var label *record.Label
	var index uint64 // of label
	for i := range changes {
		c := &changes[i]
		if !c.Deleted {
			continue
		}
		if c.Index != index {
			index = c.Index
			label, err = eng.labelAt(index)
			if err != nil {
				return err
			}
		}
		c.Label = label
	}
	return nil
}
