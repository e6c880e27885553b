package mvcc

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// An annotation has the time and the message of an entry, and the author of its deletions. It is a
// record with a history, so the annotation of index N is that record in the state at N. See "Times"
// in internal/persistence/history/DESIGN.md.

// Annotate gives the entry an annotation, which it completes and may keep. Call it after the
// entry's last write. With DroppedAt set to the entry's index, the history before the entry is
// removed.
//
// An entry that has written only "sys:" records gets no annotation, so a heartbeat adds nothing to
// the history. The exceptions are the first entry, whose annotation dates the empty state, and the
// parts of a large change.
func (t *Tx) Annotate(annotation *record.Annotation) (err error) {
	if t.u.annotation == nil {
		t.u.annotation, err = keys.ReadAnnotation(t)
		if err != nil {
			return err
		}
	}
	last := t.u.annotation
	// A deleted prefix counts even if it was empty: a replica with a range tombstone cannot tell.
	visible := len(t.prefixes.gone) > 0 || slices.ContainsFunc(t.touched, func(c *cell) bool {
		return last == nil || !bytes.HasPrefix(c.key, []byte(keys.SysPrefix))
	})
	// The leader gives one time to all entries that it appends together, so they share an
	// annotation.
	shared := last != nil && last.Time == annotation.Time && last.Author == annotation.Author &&
		last.Message == annotation.Message && last.Undoes == annotation.Undoes &&
		last.Independent == annotation.Independent && last.Change == 0
	if annotation.DroppedAt == 0 && annotation.Change == 0 && (!visible || shared) {
		return nil
	}
	annotation.DroppedAt = max(annotation.DroppedAt, last.GetDroppedAt())
	annotation.SortedFrom = t.index
	if last != nil && last.Time <= annotation.Time {
		annotation.SortedFrom = last.SortedFrom
	}
	value, err := keys.EncodeRecord(annotation)
	if err != nil {
		return fmt.Errorf("encoding the annotation: %w", err)
	}
	t.Set(keys.AnnotationKey(), value)
	t.u.annotation = annotation
	return nil
}
