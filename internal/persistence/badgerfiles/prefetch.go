package badgerfiles

import (
	"crypto/aes"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// Badger reads its tables through memory maps. If a page is not in the page cache, the kernel also
// reads the pages around it, often half a megabyte. That suits scans and compactions, but a get
// needs one block. So a get first asks the kernel for exactly that block. Its pages are then in the
// cache when Badger touches them, and the kernel reads no others.

// manyTables is the number of tables, about 256 MiB, from which gets request their blocks. A
// smaller engine fits into the page cache, which the kernel's larger reads fill sooner.
const manyTables = 64

// hasManyTables reports whether a level had manyTables at the last call of secureIndexes.
func (gd *Guard) hasManyTables() bool {
	for i := range gd.secured {
		if len(*gd.secured[i].Load()) >= manyTables {
			return true
		}
	}
	return false
}

// requestBlocks requests the blocks that a seek to a key with its version reads. The iterator must
// be over that key, so that Badger has selected only the tables that may have it.
func (it *Iterator) requestBlocks(key []byte) {
	for _, t := range it.tables {
		requestBlocksOf(*tableIteratorTable.of(t), key)
	}
	for _, level := range it.levels {
		for _, t := range *concatTables.of(level.ConcatIterator) {
			requestBlocksOf(t, key)
		}
	}
}

func requestBlocksOf(t *table.Table, key []byte) {
	work := blockBuffers.Get().(*blockBuffer)
	defer blockBuffers.Put(work)
	index, err := securedIndex(t, work)
	if err != nil {
		return // Badger gets the same error
	}
	var block fb.BlockOffset
	next := sort.Search(index.OffsetsLength(), func(i int) bool {
		index.Offsets(&block, i)
		return y.CompareKeys(block.KeyBytes(), key) > 0
	})
	first := max(next-1, 0)
	last := first
	// A seek reaches a key at the start of a block through the end of the block before it.
	if next < index.OffsetsLength() {
		index.Offsets(&block, next)
		if y.SameKey(block.KeyBytes(), key) {
			last = next
		}
	}
	from, _ := extent(index, first)
	offset, size := extent(index, last)
	requestPages(t.Data, int(from), int(offset+size))
}

// securedIndex returns the index of t, which secureIndex has verified. That of an encrypted table
// is in the memory of work.
func securedIndex(t *table.Table, work *blockBuffer) (*fb.TableIndex, error) {
	// The layout is that of storedIndex.
	checksumEnd := len(t.Data) - 4
	checksumSize := int(binary.BigEndian.Uint32(t.Data[checksumEnd:]))
	end := checksumEnd - checksumSize - 4
	stored := t.Data[end-t.IndexSize() : end]
	dataKey := (*tableOptions.of(t)).DataKey.GetData()
	if dataKey == nil {
		return fb.GetRootAsTableIndex(stored, 0), nil
	}
	size := len(stored) - aes.BlockSize
	work.plain = slices.Grow(work.plain[:0], size)[:size]
	if err := y.XORBlock(work.plain, stored[:size], dataKey, stored[size:]); err != nil {
		return nil, err
	}
	return fb.GetRootAsTableIndex(work.plain, 0), nil
}
