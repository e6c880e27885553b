package changelog

import (
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// The parts of the log's limit. They add up to 1, so a log above its limit has a segment of which
// at least minExcessPart can go.
const (
	quietPart     = 2.0 / 3
	noisePart     = 1.0 / 8
	newestPart    = 1.0 / 8 // is not thinned, so that watches can resume
	minExcessPart = 1.0 / 12
)

func (l *Log) partOfLimit(part float64) int64 { return int64(part * float64(l.limits.Size())) }

// quietLimit returns the budget of the quiet changes. It does not depend on the free space.
func (l *Log) quietLimit() int64 { return int64(quietPart * float64(l.limits.Bytes)) }

// DataSize returns the bytes of the quiet changes that count as data: they stay when the disk
// fills up. Those that were made on a full disk do not count, or deletions would free no space.
func (l *Log) DataSize() int64 { return l.data.Load() }

func (l *Log) measureData() {
	var bytes int64
	for _, s := range l.segments() {
		if l.countsAsData(s) {
			bytes += s.quietSize
		}
	}
	l.data.Store(min(bytes, l.quietLimit()))
}

// advanceDataEnd makes the changes so far count as data, apart from an unfinished index.
func (l *Log) advanceDataEnd() {
	if list := l.segments(); len(list) > 0 {
		l.dataEnd = Position{Index: list[len(list)-1].to.Index}
	}
}

func (l *Log) countsAsData(s *segment) bool { return s.from.less(l.dataEnd) }

// thin is a step that rewrites or removes a segment if the log exceeds its limit.
func (l *Log) thin() (work int64, err error) {
	counted, candidates := l.thinnable()
	if len(candidates) == 0 {
		return 0, nil
	}
	s, sh := l.nextToThin(counted, candidates)
	if s == nil {
		if sizeOf(candidates) <= l.limits.Bytes {
			return 0, nil // the protected segments or the data exceed the limit
		}
		// Each file has a summary, so many small ones can exceed the limit without any excess.
		work, err = l.merge()
		if work > 0 || err != nil {
			return work, err
		}
		return minWork, l.giveUp(candidates[0])
	}
	if spared := l.sparedBefore(s, candidates); spared != nil {
		if err := l.restoreValues(spared); !filesys.IsFull(err) {
			return spared.work(), err
		}
	}
	err = l.rewrite(&sh, s)
	if !filesys.IsFull(err) {
		return s.work(), err
	}
	// Without space for a new file, only whole segments can go.
	for _, s := range candidates {
		if s.quietSize == 0 || !l.countsAsData(s) || sh.excessPart(s) == 1 {
			return minWork, l.giveUp(s)
		}
	}
	return 0, nil
}

// sparedBefore returns a segment that is exempt from thinning, and whose omitted values may be in
// the later segment s; nil if there is none.
func (l *Log) sparedBefore(s *segment, candidates []*segment) *segment {
	for _, spared := range l.exempt(l.limits) {
		if spared.from.less(s.from) && spared.omitted > 0 && !spared.restored && !slices.Contains(candidates, spared) {
			return spared
		}
	}
	return nil
}

// thinnable returns the sealed segments that count toward the limit, and those of them that may be
// thinned. It returns none if the log is within its limit.
func (l *Log) thinnable() (counted, candidates []*segment) {
	size := l.Size()
	if size <= l.limits.Size() || l.opts.HasBecomeNoise == nil {
		return nil, nil
	}
	counted = slices.DeleteFunc(slices.Clone(l.segments()), func(s *segment) bool { return s == l.active })
	l.measureData()
	if size-l.DataSize() > l.limits.Space {
		return counted, counted
	}
	exempt := l.exempt(l.limits)
	size -= sizeOf(exempt)
	if size <= l.limits.Bytes {
		return nil, nil
	}
	counted = slices.DeleteFunc(counted, func(s *segment) bool { return slices.Contains(exempt, s) })
	for _, s := range counted {
		if size <= l.partOfLimit(newestPart) || l.limits.keeps(s) {
			break
		}
		candidates = append(candidates, s)
		size -= s.size
	}
	return counted, candidates
}

// nextToThin returns the segment to rewrite, and the shares that say what it loses; nil if no
// segment has an excess.
func (l *Log) nextToThin(counted, candidates []*segment) (*segment, shares) {
	// The newest changes help to tell who makes the most noise. But they must not push out quiet
	// changes while they cannot go themselves.
	noise := divide(l.partOfLimit(noisePart), counted, Kind.isNoise)
	competing, quiet := l.divideQuiet(candidates)

	// A large index for which there is no space comes first, so that it takes nothing else with it.
	for _, s := range slices.Backward(competing) {
		if s.isInLargeIndex(l.limits.Grace) && quiet.excessPart(s) >= minExcessPart {
			return s, quiet
		}
	}
	// Noise is next. The first rewrite of a segment also finds the changes that only looked quiet.
	for _, part := range []float64{0.5, minExcessPart} { // the more goes, the less is copied
		for _, s := range candidates {
			if !s.losses.thinned() || noise.excessPart(s) >= part {
				return s, noise
			}
		}
	}
	// Quiet changes go last, and strictly by age.
	for _, s := range competing {
		if quiet.excessPart(s) > 0 {
			return s, quiet
		}
	}
	return nil, shares{}
}

// divideQuiet returns the segments whose quiet changes compete for space, and their shares. The
// changes that were made on a full disk compete only with each other, for the space that is left.
func (l *Log) divideQuiet(candidates []*segment) ([]*segment, shares) {
	late := slices.DeleteFunc(slices.Clone(candidates), l.countsAsData)
	sh := divide(l.partOfLimit(quietPart), late, Kind.IsQuiet)
	if len(sh.excess) > 0 {
		return late, sh
	}
	return candidates, divide(l.quietLimit(), candidates, Kind.IsQuiet)
}

// isInLargeIndex reports whether one index, which is younger than grace, fills the segment.
func (s *segment) isInLargeIndex(grace time.Duration) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.open == nil && s.from.Index == s.to.Index && !s.losses.thinned() && time.Since(s.time) < grace
}

// exempt returns the segments that have a part of a recent, large index. It does not need mu.
func (l *Log) exempt(limits Limits) (found []*segment) {
	large := map[uint64]bool{}
	for _, s := range l.segments() {
		if s.isInLargeIndex(limits.Grace) {
			large[s.from.Index] = true
		}
	}
	for _, s := range l.segments() {
		if large[s.from.Index] || large[s.end().previousIndex()] {
			found = append(found, s)
		}
	}
	return found
}

// Room returns the size of the largest index that the log would keep now, in bytes. Such an index
// fits either beside the full log, or into a share of it.
func (l *Log) Room() int64 {
	limits := l.readLimits()
	neighbors := 2 * limits.segmentSize() // the first and the last segment also have other indexes
	return max(limits.Space-limits.Bytes-neighbors-sizeOf(l.exempt(limits)), limits.Size()/4)
}

// merge is a step that joins two small segments that earlier rewrites have left.
func (l *Log) merge() (work int64, err error) {
	list := l.segments()
	for i := len(list) - 1; i > 0; i-- {
		a, b := list[i-1], list[i]
		if !l.shouldMerge(a, b) {
			continue
		}
		err := l.rewrite(nil, a, b)
		if filesys.IsFull(err) {
			return 0, nil // it can wait
		}
		return a.work() + b.work(), err
	}
	return 0, nil
}

func (l *Log) shouldMerge(a, b *segment) bool {
	period := l.limits.Retention / segmentsPerRetention
	switch {
	case a.to != b.from || a.losses.thinned() != b.losses.thinned():
		return false
	case l.countsAsData(a) != l.countsAsData(b): // b would count as data
		return false
	case l.isTooThin(a.losses) != l.isTooThin(b.losses): // Fill would replace both
		return false
	case !a.losses.thinned() && (a.rewrites == 0 || b.rewrites == 0):
		return false
	case !a.time.Truncate(period).Equal(b.time.Truncate(period)): // a would expire too late
		return false
	case a.size > 2*b.size+changeBlockBytes: // a would be copied again for each small neighbor
		return false
	case a.size+a.omitted+b.size+b.omitted > maxSegmentBytes: // see isFull
		return false
	}
	return a.size+b.size <= l.limits.segmentSize() && a.load+b.load <= maxLoad
}
