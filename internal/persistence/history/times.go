package history

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// An annotation has the time and the message of an entry. Entries store it under one key, so the
// annotation of index N is the value of that key at N. See "Times" in
// internal/persistence/history/DESIGN.md.

// Annotation returns the annotation of the newest entry up to index that has one. It returns nil if
// there is none, if the history no longer has it, or if index is after the state.
func (r Reader) Annotation(index uint64) (*record.Annotation, error) {
	if index > r.index || index < min(r.h.start.Load(), r.index) {
		return nil, nil
	}
	annotation, err := r.annotationAt(index)
	if errors.Is(err, ErrCompacted) {
		return nil, nil
	}
	return annotation, err
}

func (r Reader) annotationAt(index uint64) (*record.Annotation, error) {
	state, err := r.state.At(index)
	if err != nil {
		return nil, err
	}
	defer state.Close()
	return keys.ReadAnnotation(state)
}

// NearestAnnotation returns the state's annotation or, if thinning has removed it, the next one
// that is known. Only its times are useful then, as upper bounds. from is the first index, at or
// after the state's, that has this annotation.
func (r Reader) NearestAnnotation() (annotation *record.Annotation, from uint64, err error) {
	annotation, err = keys.ReadAnnotation(r.state)
	if !errors.Is(err, ErrCompacted) {
		return annotation, r.index, err
	}
	next, err := r.h.keys.between(r.index, r.base).Remaining().First(keys.AnnotationKey())
	stored, from := next.Before, next.Since
	if err == nil && next.Index == 0 {
		stored, from, err = r.h.engine.Record(r.base, keys.AnnotationKey())
	}
	if err != nil || stored == nil {
		return nil, r.index, err
	}
	annotation = new(record.Annotation)
	return annotation, from, keys.DecodeRecord(stored, annotation)
}

func (r Reader) nearestAnnotationAt(index uint64) (annotation *record.Annotation, from uint64, err error) {
	state, err := r.state.At(index)
	if err != nil {
		return nil, 0, err
	}
	defer state.Close()
	return r.h.Reader(state).NearestAnnotation()
}

// earliestTime returns the earliest time that selects an index from oldest on; zero if it is
// unknown.
func (r Reader) earliestTime(oldest uint64) time.Time {
	_, err := r.indexAt(oldest, 0) // a search for a time that is too early finds the first one
	if tooEarly, ok := errors.AsType[*CompactedError](err); ok {
		return tooEarly.OldestTime
	}
	return time.Time{}
}

// IndexAt returns the newest index up to the state's whose annotation has a time up to t. So a time
// after the last write gives the state's index. If a leader's clock stepped back, so that t
// occurred twice, the result belongs to the second occurrence. The error is a CompactedError if the
// history has no such index.
//
// In the thinned history the result may be lower. Whatever can be read there is the same as at t.
func (r Reader) IndexAt(t time.Time) (index uint64, err error) {
	err = r.retrying(func(first uint64) error {
		index, err = r.indexAt(first, record.WallMicros(t))
		if err == nil && index < r.index {
			err = r.checkEstimate(index)
		}
		return err
	})
	return index, err
}

// checkEstimate returns an error if the annotations after an index are unknown, and a change
// remains at that index or among them. It would prove a state that may belong to another time.
func (r Reader) checkEstimate(index uint64) error {
	_, known, err := r.nearestAnnotationAt(index + 1)
	if err != nil || known <= index+1 {
		return err
	}
	for _, err := range r.h.keys.between(index-1, known-1).Remaining().Forward(context.Background(), usersKeys) {
		return cmp.Or(err, changelog.ErrMissing)
	}
	return nil
}

func (r Reader) indexAt(oldest uint64, micros int64) (uint64, error) {
	tooOld := &CompactedError{Oldest: oldest}
	// Each round takes a range of indexes with sorted times, the newest range first.
	for end := r.index; ; {
		last, known, err := r.nearestAnnotationAt(end)
		if err != nil {
			return 0, err
		}
		if last == nil || (known > end && last.SortedFrom > end) { // or the range ends in a gap
			return 0, tooOld
		}
		if last.Time <= micros {
			return end, nil
		}
		start := max(min(last.SortedFrom, end), oldest)
		first, _, err := r.nearestAnnotationAt(start)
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
		annotation, _, err := r.nearestAnnotationAt(middle)
		if err != nil {
			return 0, err
		}
		if annotation.GetTime() <= micros {
			low = middle
		} else {
			high = middle
		}
	}
	return low, nil
}
