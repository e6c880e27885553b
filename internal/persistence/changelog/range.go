package changelog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"
	"sort"
)

// Range has the changes between two positions. It holds no resources, and does not keep the log
// from removing them. A read fails with ErrMissing if a change of its keys may be missing. The zero
// value has no changes.
type Range struct {
	log      *Log
	from, to Position
	// incomplete allows changes to be missing.
	incomplete bool
}

// part is the share of one segment in a Range.
type part struct {
	segment  *segment
	from, to Position
}

func (p *part) has(at Position) bool { return !at.less(p.from) && at.less(p.to) }

// Range returns the changes from one position up to, but not including, another.
func (l *Log) Range(from, to Position) Range { return Range{log: l, from: from, to: to} }

// Remaining returns a range whose reads skip the missing changes instead of failing.
func (r Range) Remaining() Range {
	r.incomplete = true
	return r
}

// parts returns the segments for a read, the oldest first.
func (r Range) parts(f Filter) ([]part, error) {
	if !r.from.less(r.to) {
		return nil, nil
	}
	parts, reached := r.log.cover(r.from, r.to)
	if !r.incomplete && r.lastMissing(parts, reached, f) > 0 {
		return nil, ErrMissing
	}
	return parts, nil
}

// Filter selects changes. The zero value selects all.
type Filter struct {
	// From is the lowest key. All keys are below To, unless that is nil.
	From, To []byte
	// Allowed, if not nil, hides keys. For a hidden key it also returns the next key that may be
	// allowed; nil if there is none.
	Allowed func(key []byte) (ok bool, next []byte)
	// SkipNoise leaves out the changes whose Kind is not quiet. Range.Keys then ignores a key
	// in the segments that have no other change of it.
	SkipNoise bool
	// Authors, if not empty, lets a read leave out the changes of others. It excludes a Plan.
	Authors []string
	// Plan, if not nil, belongs to the one reader that uses this filter; see Range.Stride.
	Plan *Plan
	// uncached is for a copy of all changes, which would push the useful blocks out of the cache.
	uncached bool
	// oneChange is for the search of a single change of the key From.
	oneChange bool
}

// Key returns the filter for one key.
func Key(key []byte) Filter { return Filter{From: key, To: successor(key)} }

func oneChangeOf(key []byte) Filter { return Filter{From: key, To: successor(key), oneChange: true} }

// successor returns the lowest key above key.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

func (f Filter) endsBefore(key []byte) bool { return f.To != nil && bytes.Compare(key, f.To) >= 0 }

func (f Filter) allows(key []byte) (ok bool, next []byte) {
	if f.Allowed == nil {
		return true, nil
	}
	return f.Allowed(key)
}

func (f Filter) matches(c *Change) bool {
	if bytes.Compare(c.Key, f.From) < 0 || f.endsBefore(c.Key) || (f.SkipNoise && !c.Kind.IsQuiet()) {
		return false
	}
	ok, _ := f.allows(c.Key)
	return ok
}

// Forward yields the changes that match, the oldest first. It ends after an error.
func (r Range) Forward(ctx context.Context, f Filter) iter.Seq2[Change, error] {
	return r.walk(ctx, f, false)
}

// Backward is Forward in the opposite order.
func (r Range) Backward(ctx context.Context, f Filter) iter.Seq2[Change, error] {
	return r.walk(ctx, f, true)
}

// First returns the first change of a key. Its index is 0 if there is none.
func (r Range) First(key []byte) (Change, error) {
	for c, err := range r.Forward(context.Background(), oneChangeOf(key)) {
		return c, err
	}
	return Change{}, nil
}

// Last returns the last change of a key. Its index is 0 if there is none.
func (r Range) Last(key []byte) (Change, error) {
	for c, err := range r.Backward(context.Background(), oneChangeOf(key)) {
		return c, err
	}
	return Change{}, nil
}

func (r Range) walk(ctx context.Context, f Filter, backward bool) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		rest := r
		err := rest.consume(ctx, f, backward, yield)
		for errors.Is(err, errSegmentLost) { // a rewrite may have kept the changes
			err = rest.consume(ctx, f, backward, yield)
		}
		if err != nil {
			yield(Change{}, err)
		}
	}
}

// consume yields changes, and shortens r to those that have not been read.
func (r *Range) consume(ctx context.Context, f Filter, backward bool, yield func(Change, error) bool) error {
	if !r.from.less(r.to) {
		return nil
	}
	dropped := r.log.droppedSince(r.from) // first, so that parts refuses whatever this hides
	parts, err := r.parts(f)
	if err != nil {
		return err
	}
	visit := func(c *Change) bool {
		if backward {
			r.to = c.Position
		} else {
			r.from = Position{c.Index, c.Seq + 1}
		}
		return dropped.cover(c.Key, c.Index) || yield(*c, nil)
	}
	for _, p := range inOrder(parts, backward) {
		more, err := p.walk(ctx, f, backward, visit)
		if !more {
			return err
		}
	}
	return nil
}

// walk yields the changes of a part, including dropped ones. It reports whether the next part
// should follow.
func (p *part) walk(ctx context.Context, f Filter, backward bool, yield func(*Change) bool) (more bool, err error) {
	blocks, wanted, err := p.blocks(f)
	if err != nil {
		return false, err
	}
	for i, b := range inOrder(blocks, backward) {
		if (wanted != nil && !wanted[i]) || p.skips(b, f) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return false, err
		}
		if f.oneChange {
			if more, err := p.walkKey(b.offset, f.From, backward, yield); !more {
				return false, err
			}
			continue
		}
		changes, err := p.segment.candidates(b.offset, f)
		if err != nil {
			return false, err
		}
		if len(f.Authors) > 0 {
			p.segment.authors.learn(b.offset, changes)
		}
		for _, c := range inOrder(changes, backward) {
			if !p.has(c.Position) || !f.matches(c) {
				continue
			}
			if !yield(c) {
				return false, nil
			}
		}
	}
	return true, nil
}

// skips reports whether a block has nothing for a filter, whatever its keys are.
func (p *part) skips(b *changeBlock, f Filter) bool {
	return (f.SkipNoise && b.noise) || p.segment.authors.exclude(b.offset, f.Authors)
}

func inOrder[T any](list []T, backward bool) iter.Seq2[int, *T] {
	return func(yield func(int, *T) bool) {
		for i := range list {
			if backward {
				i = len(list) - 1 - i
			}
			if !yield(i, &list[i]) {
				return
			}
		}
	}
}

// A search of the keys saves reading blocks. That does not pay if the part has only fewBlocks, or
// if more than manyKeys match, or more than keysPerBlock for each block that it could save.
const (
	fewBlocks    = 2
	keysPerBlock = 8
	manyKeys     = 8192
)

// among returns the numbers of the part's blocks in the directory of its segment: from low up to,
// but not including, high.
func (p *part) among(all []changeBlock) (low, high int) {
	low = max(sort.Search(len(all), func(i int) bool { return p.from.less(all[i].first) })-1, 0)
	high = sort.Search(len(all), func(i int) bool { return !all[i].first.less(p.to) })
	return low, max(low, high)
}

// blocks returns the change blocks of the part. Unless wanted is nil, it marks those that have a
// matching key.
func (p *part) blocks(f Filter) (blocks []changeBlock, wanted []bool, err error) {
	if f.Plan.covers(*p) {
		return f.Plan.blocks(*p, f)
	}
	keys := keyCursor{segment: p.segment, filter: f}
	keys.filter.SkipNoise = false // finding the first other key can take long
	if err := keys.next(); err != nil || keys.done {
		return nil, nil, err
	}
	all, err := p.segment.changeBlocks(f)
	if err != nil {
		return nil, nil, err
	}
	low, high := p.among(all)
	blocks = all[low:high]
	toRead := len(blocks)
	for i := 0; (f.SkipNoise || len(f.Authors) > 0) && i < len(blocks); i++ {
		if p.skips(&blocks[i], f) {
			toRead--
		}
	}
	if toRead <= fewBlocks || f.uncached {
		return blocks, nil, nil
	}

	keys.filter.SkipNoise = f.SkipNoise
	wanted = make([]bool, len(blocks))
	for count := 0; !keys.done; count++ {
		if count == min(manyKeys, keysPerBlock*toRead) {
			return blocks, nil, nil
		}
		for rest := keys.entry.blocks; len(rest) >= 4; rest = rest[4:] {
			if n := int(binary.BigEndian.Uint32(rest)); low <= n && n < high {
				wanted[n-low] = true
			}
		}
		if err := keys.next(); err != nil {
			return nil, nil, err
		}
	}
	return blocks, wanted, nil
}
