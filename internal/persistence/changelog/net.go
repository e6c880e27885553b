package changelog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// A comparison of two states needs the changes in the order of their keys, but the blocks have them
// in the order of time. A search for each key could decode one block for each. So Range.Net takes
// a batch of keys from the lists of the segments, and then reads each of their blocks once.

const (
	// maxBatchBytes bounds a NetBatch that has more than one key.
	maxBatchBytes = 4 << 20
	// netBytes estimates the memory of a Net, besides that of its slices.
	netBytes = 160
	// firstBatchKeys is small, because the size of the records is not known yet.
	firstBatchKeys = 16
)

// Net is the combined effect of the changes of one key.
type Net struct {
	Key []byte
	// Before is that of the first change, and After that of the last. Both are nil if the key has
	// come and gone, or has changed only just outside the range.
	Before, After []byte
	// Omitted is that of the last change.
	Omitted int
	// Index is that of the last change. It may be 0 if both records are nil.
	Index uint64
	// first is the index of the first change.
	first uint64
}

func (n *Net) size() int { return netBytes + len(n.Key) + len(n.Before) + len(n.After) }

// NetBatch has consecutive keys. The caller may keep its slices.
type NetBatch struct {
	Keys []Net
	// Annotations has those of the deletions by their index, as far as the same blocks had them.
	Annotations map[uint64][]byte
	// Bytes estimates the memory of the batch.
	Bytes int
}

// NetOptions configures Range.Net.
type NetOptions struct {
	Filter
	// BatchKeys is how many keys the caller expects to take; 0 = all.
	BatchKeys int
	// MayRemain reports whether a key that the range has created may still exist at its end. So the
	// items of a queue that have come and gone cost no reads.
	MayRemain func(key []byte) (bool, error)
}

// Net yields the keys with changes in byte order, each once. It ends after an error. The range must
// not come from Remaining.
func (r Range) Net(ctx context.Context, o NetOptions) iter.Seq2[NetBatch, error] {
	return func(yield func(NetBatch, error) bool) {
		for count := firstBatchKeys; ; {
			if o.BatchKeys > 0 {
				count = min(count, o.BatchKeys)
			}
			n := netReader{NetOptions: o, places: map[string]int{}, wanted: map[partBlock]int{}}
			err := n.list(ctx, r, count)
			if err == nil {
				err = n.read(ctx)
			}
			switch {
			case errors.Is(err, errSegmentLost): // a rewrite may have kept the changes
				continue
			case err != nil:
				yield(NetBatch{}, err)
				return
			case len(n.Keys) == 0:
				return
			}
			o.From = successor(n.Keys[len(n.Keys)-1].Key)
			count = max(maxBatchBytes/8*7/(n.Bytes/len(n.Keys)), 1) // leaves room for larger records
			// A key without a change in the range may be a dropped one, whose name must not show.
			dropped := r.log.droppedSince(Position{})
			hidden := func(net Net) bool { return net.Index == 0 && dropped.cover(net.Key, 0) }
			n.Keys = slices.DeleteFunc(n.Keys, hidden)
			if !yield(n.NetBatch, nil) || !n.more {
				return
			}
		}
	}
}

// netReader reads one NetBatch.
type netReader struct {
	NetOptions
	NetBatch
	// more is set if further keys follow the batch.
	more bool
	// places has the place in Keys of each key that needs its records.
	places map[string]int
	// wanted has the blocks to read, each with the place of the first key that needs it.
	wanted map[partBlock]int
	// directories has the parts that a key has led to.
	directories map[part]*partDirectory
	// blocks is the memory for blocksOf.
	blocks []partBlock
}

// partDirectory has the change blocks of a segment, of which the part has those from low to high.
type partDirectory struct {
	part
	all       []changeBlock
	low, high int
}

// partBlock is the change block with a number in its segment.
type partBlock struct {
	*partDirectory
	number int
}

// isInner reports whether all changes of the block are sure to belong to the part.
func (b partBlock) isInner() bool { return b.low < b.number && b.number < b.high-1 }

// list adds up to count keys to the batch, and notes their blocks.
func (n *netReader) list(ctx context.Context, r Range, count int) error {
	n.directories = map[part]*partDirectory{}
	changed, err := r.Keys(n.Filter)
	for ; err == nil && changed.Key() != nil; err = changed.Next() {
		if len(n.Keys) == count || n.Bytes > maxBatchBytes {
			n.more = true
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := n.add(changed); err != nil {
			return err
		}
	}
	return err
}

// add adds the current key, unless none of its blocks is in the range.
func (n *netReader) add(changed *Keys) error {
	blocks, created, err := n.blocksOf(changed)
	if err != nil || len(blocks) == 0 {
		return err
	}
	place := len(n.Keys)
	n.Keys = append(n.Keys, Net{Key: bytes.Clone(changed.Key())})
	n.Bytes += n.Keys[place].size()
	if created {
		if remains, err := n.MayRemain(changed.Key()); err != nil || !remains {
			return err
		}
	}
	n.places[string(changed.Key())] = place
	for _, backward := range []bool{false, true} { // for the first change, and for the last
		for _, b := range inOrder(blocks, backward) {
			if _, known := n.wanted[*b]; !known {
				n.wanted[*b] = place
			}
			if b.isInner() {
				break
			}
		}
	}
	return nil
}

// blocksOf returns the blocks of the range that have the current key, the oldest first. created is
// set if the key is sure to be absent at the start of the range.
func (n *netReader) blocksOf(changed *Keys) (blocks []partBlock, created bool, err error) {
	n.blocks = n.blocks[:0]
	for _, c := range slices.Backward(changed.cursors) {
		if !bytes.Equal(c.entry.key, changed.Key()) {
			break
		}
		d, err := n.directoryOf(changed.parts[c.part])
		if err != nil {
			return nil, false, err
		}
		for at := 0; at+4 <= len(c.entry.blocks); at += 4 {
			number := int(binary.BigEndian.Uint32(c.entry.blocks[at:]))
			if number < d.low || number >= d.high {
				continue
			}
			if len(n.blocks) == 0 {
				created = c.entry.created && at == 0 && !d.all[number].first.less(d.from)
			}
			n.blocks = append(n.blocks, partBlock{d, number})
		}
	}
	return n.blocks, created, nil
}

func (n *netReader) directoryOf(p part) (*partDirectory, error) {
	if d := n.directories[p]; d != nil {
		return d, nil
	}
	all, err := p.segment.changeBlocks(n.Filter)
	if err != nil {
		return nil, err
	}
	low, high := p.among(all)
	n.directories[p] = &partDirectory{p, all, low, high}
	return n.directories[p], nil
}

// read sets the records of the batch. If they are too large, it leaves the last keys to the next.
func (n *netReader) read(ctx context.Context) error {
	n.Annotations = map[uint64][]byte{}
	byAge := func(a, b partBlock) int { return a.all[a.number].first.compare(b.all[b.number].first) }
	annotationKey := keys.AnnotationKey()
	var deletedAt uint64 // the annotation of an index follows its keys
	for _, b := range slices.SortedFunc(maps.Keys(n.wanted), byAge) {
		if n.wanted[b] >= len(n.Keys) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		block, err := b.segment.sparse(b.all[b.number].offset, true)
		if err != nil {
			return err
		}
		for _, h := range inOrder(block.heads, false) {
			key := block.key(h)
			place, listed := n.places[string(key)]
			switch {
			case listed && place < len(n.Keys) && b.has(h.Position):
				c := block.change(h)
				n.apply(&n.Keys[place], &c)
				if c.After == nil {
					deletedAt = c.Index
				}
			case h.Index == deletedAt && bytes.Equal(key, annotationKey) && n.Bytes < maxBatchBytes:
				n.Annotations[h.Index] = bytes.Clone(block.change(h).After)
				n.Bytes += len(n.Annotations[h.Index])
			}
		}
		n.shrink()
	}
	return nil
}

// apply adds a change to the Net of its key.
func (n *netReader) apply(net *Net, c *Change) {
	n.Bytes -= net.size()
	if net.first == 0 || c.Index < net.first {
		net.first, net.Before = c.Index, bytes.Clone(c.Before)
	}
	if c.Index > net.Index {
		net.Index, net.After, net.Omitted = c.Index, bytes.Clone(c.After), c.Omitted
	}
	n.Bytes += net.size()
}

// shrink removes keys from the end of the batch until it is within its bound.
func (n *netReader) shrink() {
	for last := len(n.Keys) - 1; last > 0 && n.Bytes > maxBatchBytes; last-- {
		n.Bytes -= n.Keys[last].size()
		n.Keys = slices.Delete(n.Keys, last, last+1)
		n.more = true
	}
}
