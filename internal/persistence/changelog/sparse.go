package changelog

import (
	"bytes"
	"slices"
)

// sparseBlock is a change block for readers that want few of its changes. It decodes only those,
// and takes about half the memory of a list of all.
type sparseBlock struct {
	plain []byte
	heads []changeHead
}

// changeHead locates a change in its block. It has no pointers, so it costs the garbage collector
// no time.
type changeHead struct {
	Position
	// start and keyEnd are offsets in the block.
	start, keyEnd, keyLen uint32
}

// headBytes is the memory of a changeHead.
const headBytes = 32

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
	return &sparseBlock{plain, slices.Concat(heads)}, d.err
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
