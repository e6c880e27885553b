package changelog

import (
	"context"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// A change can be missing for three reasons: no segment covers its position, its segment has
// omitted it, or its prefix is dropped.

// Oldest returns the lowest index after which the log has all changes that match, up to index upTo.
func (l *Log) Oldest(upTo uint64, f Filter) uint64 {
	return l.Range(After(0), After(upTo)).LastMissing(f)
}

// OldestQuiet returns the lowest index after which the log has no gap and all Fresh and Settled
// changes, up to index upTo. Dropped prefixes do not count.
func (l *Log) OldestQuiet(upTo uint64) uint64 {
	parts, reached := l.cover(After(0), After(upTo))
	oldest := reached.previousIndex()
	for _, p := range parts {
		oldest = max(oldest, p.clamp(p.segment.losses.lastQuiet))
	}
	return oldest
}

// Overflow names the quiet changes that thinning has removed because they exceeded their share.
type Overflow struct {
	Author string
	// Folder is a prefix of users' keys.
	Folder []byte
}

// LastOverflow returns the newest Overflow; nil if the log knows of none.
func (l *Log) LastOverflow() *Overflow {
	for _, s := range slices.Backward(l.segments()) {
		if s.losses.lastQuiet > 0 {
			author, stored := splitPath(s.losses.lastQuietPath)
			folder, _ := keys.UserKey(stored)
			return &Overflow{author, folder}
		}
	}
	return nil
}

// Beginning returns the index after which the log has its first changes, or upTo if that is lower.
func (l *Log) Beginning(upTo uint64) uint64 {
	parts, _ := l.cover(After(0), After(upTo))
	if len(parts) == 0 {
		return upTo
	}
	return parts[0].from.previousIndex()
}

// LastMissing returns the highest index at which the range may lack a change of a key from f.From
// to f.To; 0 if it has all of them.
func (r Range) LastMissing(f Filter) uint64 {
	parts, reached := r.log.cover(r.from, r.to)
	return r.lastMissing(parts, reached, f)
}

// HasGap reports whether no segment covers some position of the range. Otherwise the range has all
// its landmarks.
func (r Range) HasGap() bool {
	_, reached := r.log.cover(r.from, r.to)
	return r.from.less(reached)
}

func (r Range) lastMissing(parts []part, reached Position, f Filter) (index uint64) {
	if r.from.less(reached) {
		index = reached.previousIndex()
	}
	dropped := r.log.droppedSince(r.from).lastOverlapping(f)
	for _, p := range slices.Backward(parts) {
		omitted := p.clamp(max(dropped, p.segment.losses.lastOmitted(f)))
		if omitted > 0 {
			return max(index, omitted)
		}
	}
	return index
}

// clamp takes the index up to which something is missing, and returns the highest index of the part
// that this affects; 0 if there is none.
func (p *part) clamp(index uint64) uint64 {
	if index < p.from.Index {
		return 0
	}
	return min(index, p.to.previousIndex())
}

// cover returns the parts of the segments between two positions, the oldest first. They have no gap
// from reached on.
func (l *Log) cover(from, to Position) (parts []part, reached Position) {
	for {
		list := l.list.Load()
		parts, reached = coverWith(*list, from, to)
		if list == l.list.Load() { // otherwise a rewritten segment may have looked like a gap
			return parts, reached
		}
	}
}

func coverWith(segments []*segment, from, to Position) (parts []part, reached Position) {
	reached = to
	for _, s := range slices.Backward(segments) {
		if !s.from.less(to) || s.lost.Load() {
			continue
		}
		p := part{s, later(s.from, from), earlier(s.end(), to)}
		if !from.less(p.to) {
			break
		}
		if p.to == reached {
			reached = p.from
		}
		parts = append(parts, p)
		to = p.from
	}
	slices.Reverse(parts)
	return parts, reached
}

// IsWhole reports whether the log has all changes that an undo of an index needs.
func (l *Log) IsWhole(ctx context.Context, index uint64) (bool, error) {
	var found uint64
	for c, err := range l.Range(After(index-1), After(index)).Remaining().Forward(ctx, Filter{}) {
		if c.Number > 0 {
			found++
		}
		if err != nil || c.Number > found {
			return false, err
		}
		if c.Last {
			return true, nil
		}
	}
	return false, nil
}
