package changelog

import (
	"context"
	"errors"
	"math/big"
)

// strideBlocks is the length of a stride. The cache has space for several strides, so readers that
// pass the same place one after the other decode its blocks only once.
const strideBlocks = 32

// Plan remembers which blocks of one segment a filter needs, so that a reader searches the keys of
// each segment once and not for each stride. It has one bit for each block, and keeps no segment.
type Plan struct {
	// Decoded counts the blocks that the reader has not found in the cache.
	Decoded int

	// The plan is for the changes of this segment between two positions.
	segment  uint64
	from, to Position
	// wanted has a bit for each block of the segment.
	wanted big.Int
}

// covers reports whether the plan, which may be nil, is for all changes of a part.
func (n *Plan) covers(p part) bool {
	return n != nil && n.segment == p.segment.id && !p.from.less(n.from) && !n.to.less(p.to)
}

// search replaces the plan by one for a part.
func (n *Plan) search(p part, f Filter) error {
	n.segment = 0
	blocks, wanted, err := p.blocks(f)
	if err != nil {
		return err
	}
	n.wanted.SetUint64(0)
	if len(blocks) > 0 {
		all, err := p.segment.changeBlocks(f)
		if err != nil {
			return err
		}
		low, _ := p.among(all)
		for i := range blocks {
			if wanted == nil || wanted[i] {
				n.wanted.SetBit(&n.wanted, low+i, 1)
			}
		}
	}
	n.segment, n.from, n.to = p.segment.id, p.from, p.to
	return nil
}

// blocks is part.blocks for a part that the plan covers.
func (n *Plan) blocks(p part, f Filter) (blocks []changeBlock, wanted []bool, err error) {
	if n.wanted.Sign() == 0 {
		return nil, nil, nil
	}
	all, err := p.segment.changeBlocks(f)
	if err != nil {
		return nil, nil, err
	}
	low, high := p.among(all)
	wanted = make([]bool, high-low)
	for i := range wanted {
		wanted[i] = n.wanted.Bit(low+i) == 1
	}
	return all[low:high], wanted, nil
}

// stride returns the first stride of a part. It is empty if the part has no matching change.
func (n *Plan) stride(p part, f Filter) (from, to Position, err error) {
	for rest := p; rest.from.less(p.to); rest.from = rest.to {
		rest.to = earlier(p.to, n.to) // a plan ends earlier if the segment has grown since
		if !rest.from.less(rest.to) || !n.covers(rest) {
			rest.to = p.to
			if err := n.search(rest, f); err != nil {
				return from, to, err
			}
		}
		blocks, wanted, err := n.blocks(rest, f)
		if err != nil {
			return from, to, err
		}
		for i := range wanted {
			if !wanted[i] {
				continue
			}
			if i+strideBlocks < len(blocks) {
				rest.to = blocks[i+strideBlocks].first
			}
			return later(rest.from, blocks[i].first), rest.to, nil
		}
	}
	return p.to, p.to, nil
}

// Stride returns a short part of a range that has its next matching changes, if there are any. The
// part begins in the index first, at a block that the filter needs, and has the whole index last.
// first is 0 if nothing matches. Stride reads no changes. The filter needs a Plan.
func (r Range) Stride(ctx context.Context, f Filter) (stride Range, first, last uint64, err error) {
	parts, err := r.parts(f)
	if err != nil {
		return Range{}, 0, 0, err
	}
	for _, p := range parts {
		if err := ctx.Err(); err != nil {
			return Range{}, 0, 0, err
		}
		from, to, err := f.Plan.stride(p, f)
		switch {
		case errors.Is(err, errSegmentLost): // a rewrite may have kept the changes
			return r.Stride(ctx, f)
		case err != nil:
			return Range{}, 0, 0, err
		case from.less(to):
			r.from, r.to = from, After(to.previousIndex())
			return r, from.Index, to.previousIndex(), nil
		}
	}
	return Range{}, 0, 0, nil
}
