package textdiff

import (
	"errors"
	"fmt"
	"strings"
)

// ErrTooDifferent means that a merge has reached the bounds of a comparison.
var ErrTooDifferent = errors.New("the versions differ in too many lines")

// OverlapError means that both sides of a merge have changed the same or adjacent lines.
type OverlapError struct {
	// Line is where the edit begins in the text ours. It counts from 1.
	Line int
}

func (e *OverlapError) Error() string { return fmt.Sprintf("the edits overlap near line %d", e.Line) }

// Merge returns base with the edits that lead to ours and those that lead to theirs. An edit that
// both have is made once. The error is an *OverlapError or ErrTooDifferent. The bounds are those of
// Lines.
//
// As in git, two edits need an unchanged line between them. Among repeated lines, an edit may fit
// at several places. Git chooses one of them, whereas Merge requires that line for each.
func Merge(base, ours, theirs string) (string, error) {
	original := split(base)
	a, exactA := patchesOf(original, split(ours))
	b, exactB := patchesOf(original, split(theirs))
	if !exactA || !exactB {
		return "", ErrTooDifferent
	}
	var merged strings.Builder
	done := 0 // lines of base
	for len(a)+len(b) > 0 {
		var next patch
		switch {
		case len(b) == 0, len(a) > 0 && a[0].reach.to < b[0].reach.from:
			next, a = a[0], a[1:]
		case len(a) == 0, b[0].reach.to < a[0].reach.from:
			next, b = b[0], b[1:]
		case a[0].a == b[0].a && a[0].added == b[0].added:
			next, a, b = a[0], a[1:], b[1:]
		default:
			return "", &OverlapError{Line: a[0].b.from + 1}
		}
		merged.WriteString(original.lines(done, next.a.from-done))
		merged.WriteString(next.added)
		done = next.a.to
	}
	merged.WriteString(original.lines(done, original.len()-done))
	return merged.String(), nil
}

// patch is an edit of one side of a merge.
type patch struct {
	edit
	// added has the new lines.
	added string
	// reach has the lines of the base that the edit covers at any place where it fits.
	reach span
}

// patchesOf is compare for a merge.
func patchesOf(base, side text) (patches []patch, exact bool) {
	edits, exact := compare(base, side)
	// reach returns the reach of the edits i to j, taken as one.
	reach := func(i, j int) span {
		a := span{edits[i].a.from, edits[j].a.to}
		b := span{edits[i].b.from, edits[j].b.to}
		above, below := a.from, base.len()-a.to // unchanged lines
		if i > 0 {
			above = a.from - edits[i-1].a.to
		}
		if j+1 < len(edits) {
			below = edits[j+1].a.from - a.to
		}
		up := max(base.slideUp(a, above), side.slideUp(b, above))
		down := max(base.slideDown(a, below), side.slideDown(b, below))
		return span{a.from - up, a.to + down}
	}
	for i, e := range edits {
		p := patch{edit: e, added: side.lines(e.b.from, e.b.to-e.b.from), reach: reach(i, i)}
		if i > 0 && patches[i-1].reach.to >= p.reach.from {
			// Git joins two edits that can touch. Together they may fit at further places.
			joined := reach(i-1, i)
			patches[i-1].reach.from = min(patches[i-1].reach.from, joined.from)
			p.reach.to = max(p.reach.to, joined.to)
		}
		patches = append(patches, p)
	}
	return patches, exact
}

// slideUp returns by how many lines s can move up, so that the text without s stays the same.
func (t text) slideUp(s span, limit int) (n int) {
	for s.from < s.to && n < limit && t.lines(s.from-n-1, 1) == t.lines(s.to-n-1, 1) {
		n++
	}
	return n
}

// slideDown is slideUp for the other direction.
func (t text) slideDown(s span, limit int) (n int) {
	for s.from < s.to && n < limit && t.lines(s.from+n, 1) == t.lines(s.to+n, 1) {
		n++
	}
	return n
}
