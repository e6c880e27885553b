package mvcc

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A label has the time and the message of an entry, and the author of its deletions. It is a record
// with a history, so the label of index N is that record in the state at N. See "Times" in
// ../history/DESIGN.md.

// Label gives the entry a label, which it completes and may keep. Call it after the entry's last
// write. With DroppedAt set to the entry's index, the history before the entry is removed.
//
// An entry that has written only "sys:" records gets no label, so a heartbeat adds nothing to
// the history. The exception is the first entry, whose label dates the empty state.
func (t *Tx) Label(label *record.Label) (err error) {
	if t.u.label == nil {
		t.u.label, err = keys.ReadLabel(t)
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
	shared := last != nil && last.Time == label.Time && last.Author == label.Author &&
		last.Message == label.Message && last.Undoes == label.Undoes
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
