package changelog

import (
	"bytes"
	"slices"
	"sort"
	"sync"
)

// sparseBlock is a change block for readers that want few of its changes. It decodes only those,
// and takes about half the memory of a list of all.
type sparseBlock struct {
	plain []byte
	heads []changeHead
	// byKey has the places in heads, sorted by key. The first call of search sets it.
	byKey  []int32
	sorted sync.Once
}

// changeHead locates a change in its block. It has no pointers, so it costs the garbage collector
// no time.
type changeHead struct {
	Position
	// start and keyEnd are offsets in the block.
	start, keyEnd, keyLen uint32
}

// headBytes is the memory of a changeHead and of its place in byKey.
const headBytes = 32 + 4

func (b *sparseBlock) key(h *changeHead) []byte { return b.plain[h.keyEnd-h.keyLen : h.keyEnd] }

func (b *sparseBlock) change(h *changeHead) Change {
	d := decoder{rest: b.plain[h.start:]}
	return d.change()
}

func decodeSparse(plain []byte) (*sparseBlock, error) {
	var room [512]changeHead
	heads := room[:0]
	d := decoder{rest: plain}
	for len(d.rest) > 0 {
		start := len(plain) - len(d.rest)
		at, key := d.position(), d.bytes()
		heads = append(heads, changeHead{at, uint32(start), uint32(len(plain) - len(d.rest)), uint32(len(key))})
		d.skipAfterKey()
	}
	return &sparseBlock{plain: plain, heads: slices.Concat(heads)}, d.err
}

// sparse is changes for a sparseBlock.
func (s *segment) sparse(offset int64, uncached bool) (*sparseBlock, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.open != nil && offset == s.size {
		return decodeSparse(bytes.Clone(s.open.pending))
	}
	id := blockID{segment: s.id, offset: offset, sparse: true}
	block, cached := s.log.cache.get(id).(*sparseBlock)
	if cached {
		return block, nil
	}
	plain, _, err := s.readBlock(offset)
	if err == nil {
		block, err = decodeSparse(plain)
	}
	if err != nil {
		return nil, s.readFailed(err)
	}
	if !uncached {
		s.log.cache.put(id, cachedBlock{block, len(plain) + headBytes*cap(block.heads) + itemBytes})
	}
	return block, nil
}

// walkKey is walk for one key in the block at an offset.
func (p *part) walkKey(offset int64, key []byte, backward bool, yield func(*Change) bool) (more bool, err error) {
	block, err := p.segment.sparse(offset, false)
	if err != nil {
		return false, err
	}
	for _, h := range inOrder(block.heads, backward) {
		if bytes.Equal(block.key(h), key) && p.has(h.Position) && !yield(new(block.change(h))) {
			return false, nil
		}
	}
	return true, nil
}

// candidates returns changes of the block at an offset, among them all that match. A reader with a
// Plan searches a cached block by key, because thousands of them may each want one of its changes.
func (s *segment) candidates(offset int64, f Filter) ([]Change, error) {
	if f.Plan == nil {
		return s.changes(offset, f.uncached)
	}
	cached := s.log.cache.get(blockID{segment: s.id, offset: offset, sparse: true}) != nil
	b, err := s.sparse(offset, false)
	if err != nil {
		return nil, err
	}
	var places []int32
	if cached {
		places = b.search(f)
	} else {
		f.Plan.Decoded++
		places = b.scan(f) // sorting does not pay for a single reader
	}
	found := make([]Change, len(places))
	for i, at := range places {
		found[i] = b.change(&b.heads[at])
	}
	return found, nil
}

// scan returns the places in heads of the keys from f.From to f.To, in rising order.
func (b *sparseBlock) scan(f Filter) (places []int32) {
	for i := range b.heads {
		if key := b.key(&b.heads[i]); bytes.Compare(key, f.From) >= 0 && !f.endsBefore(key) {
			places = append(places, int32(i))
		}
	}
	return places
}

// search is scan by binary search.
func (b *sparseBlock) search(f Filter) []int32 {
	keyAt := func(place int32) []byte { return b.key(&b.heads[place]) }
	b.sorted.Do(func() {
		b.byKey = slices.Concat(b.scan(Filter{})) // without spare capacity
		slices.SortFunc(b.byKey, func(x, y int32) int { return bytes.Compare(keyAt(x), keyAt(y)) })
	})
	rest := b.byKey
	low := sort.Search(len(rest), func(i int) bool { return bytes.Compare(keyAt(rest[i]), f.From) >= 0 })
	rest = rest[low:]
	high := sort.Search(len(rest), func(i int) bool { return f.endsBefore(keyAt(rest[i])) })
	places := slices.Clone(rest[:high])
	slices.Sort(places)
	return places
}
