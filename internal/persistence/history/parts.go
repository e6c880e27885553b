package history

import (
	"cmp"
	"context"
	"encoding/binary"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The annotation of each part names its large change. To find the other parts without reading all
// annotations in between, the recorder adds a mark for each part: a change of a key that has the
// name. That key exists only in the history. See "Large changes" in
// internal/persistence/history/DESIGN.md.

// The value of a mark is one byte with these bits.
const (
	markIsLast = 1 << iota
	markHasKeys
)

// markKey sorts directly after the key of the annotations, so an index keeps its keys in order.
func markKey(change uint64) []byte {
	return binary.BigEndian.AppendUint64(append(keys.AnnotationKey(), ':'), change)
}

func markOf(index uint64, annotation *record.Annotation, hasKeys bool) changelog.Change {
	var bits byte
	if !annotation.More {
		bits |= markIsLast
	}
	if hasKeys {
		bits |= markHasKeys
	}
	mark := changelog.Change{Key: markKey(annotation.Change), After: []byte{bits}}
	mark.Index, mark.Kind = index, changelog.Landmark
	return mark
}

// Parts has the entries of one change.
type Parts struct {
	// Name is the index of the first part.
	Name uint64
	// Indexes has the parts that have changed keys, in ascending order.
	Indexes []uint64
	// Large is set unless the change is an ordinary entry, which is its only part.
	Large bool
	// Unfinished is set if the last part is not written: the command still runs, or was
	// interrupted.
	Unfinished bool
	// Lost is a CompactedError if the history may lack whole parts.
	Lost error
}

// Parts returns the change to which the entry with an index belongs, as far as the state has it.
func (r Reader) Parts(ctx context.Context, index uint64) (Parts, error) {
	ordinary := Parts{Name: index, Indexes: []uint64{index}}
	annotation, err := r.Annotation(index) // nil if it is thinned; the index may still be a name
	if err != nil || (annotation != nil && annotation.Change == 0) || index > r.index {
		return ordinary, err
	}
	if err := r.h.Wait(ctx, r.index); err != nil {
		return Parts{}, err
	}
	p := Parts{Name: cmp.Or(annotation.GetChange(), index)}
	start := max(p.Name-1, r.first())
	var last uint64
	for mark, err := range r.h.keys.between(start, r.index).Remaining().Forward(ctx, changelog.Key(markKey(p.Name))) {
		if err != nil {
			return Parts{}, err
		}
		// An entry without an annotation of its own, such as a heartbeat, seems to have the last
		// one.
		p.Large = p.Large || mark.Index == index || index == p.Name
		if mark.After[0]&markHasKeys != 0 {
			p.Indexes = append(p.Indexes, mark.Index)
		}
		if mark.After[0]&markIsLast != 0 {
			last = mark.Index
		}
	}
	if annotation != nil && r.h.keys.between(index-1, index).HasGap() { // its own mark may be lost
		p.Large = true
	}
	switch {
	case !p.Large:
		return ordinary, nil
	case start >= p.Name || r.h.keys.between(start, cmp.Or(last, r.index)).HasGap():
		p.Lost = &CompactedError{Oldest: r.h.oldest(&r.h.keys, usersKeys), Partial: len(p.Indexes) > 0}
	default:
		p.Unfinished = last == 0
	}
	return p, nil
}
