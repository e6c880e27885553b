package badgerfiles

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sort"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

const (
	// maxTableBlock bounds one block, compressed or not: a record and its framing.
	maxTableBlock = 64 << 20
	// verifyChunk is how much of a table is read at a time.
	verifyChunk = 256 << 10
)

// tableReader verifies one table. Its index is verified first, and shows which keys are in which
// block.
type tableReader struct {
	source      io.ReaderAt
	size        int64
	compression options.CompressionType
	dataKey     []byte // nil if the table is not encrypted
}

// recoverError converts a panic of a parser to an error.
func recoverError(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("unreadable: %v", p)
	}
}

// storedIndex returns the verified index as it is in the file. It checks the lengths at the end of
// the table, which Badger does not:
//
//	blocks | index | index length (4, BE) | checksum | checksum length (4, BE)
func (g *tableReader) storedIndex() ([]byte, error) {
	at := g.size
	part := func(name string) ([]byte, error) {
		var n [4]byte
		at -= 4
		if at < 0 {
			return nil, fmt.Errorf("the table ends before its %s", name)
		}
		if _, err := g.source.ReadAt(n[:], at); err != nil {
			return nil, err
		}
		size := binary.BigEndian.Uint32(n[:])
		at -= int64(size)
		if size == 0 || size > math.MaxInt32 || at < 0 {
			return nil, fmt.Errorf("the %s has an invalid length of %d bytes", name, size)
		}
		b := make([]byte, size)
		_, err := g.source.ReadAt(b, at)
		return b, err
	}
	sum, err := part("checksum")
	if err != nil {
		return nil, err
	}
	index, err := part("index")
	if err != nil {
		return nil, err
	}
	if err := checkSum(index, sum); err != nil {
		return nil, fmt.Errorf("index: %w", err)
	}
	return index, nil
}

// readIndex returns the verified and decoded index.
func (g *tableReader) readIndex() (*fb.TableIndex, error) {
	b, err := g.storedIndex()
	if err != nil {
		return nil, err
	}
	b, err = g.decrypt(b)
	if err != nil {
		return nil, fmt.Errorf("index: %w", err)
	}
	index := fb.GetRootAsTableIndex(b, 0)
	if index.OffsetsLength() == 0 {
		return nil, errors.New("the index lists no blocks")
	}
	return index, nil
}

// verifyEnd verifies the parts that Badger reads when it opens a table: the index, and the last
// block.
func (g *tableReader) verifyEnd() (err error) {
	defer recoverError(&err)
	index, err := g.readIndex()
	if err != nil {
		return err
	}
	last := index.OffsetsLength() - 1
	_, err = g.verifyBlocks(index, last, last)
	return err
}

// verifyPrefix verifies the blocks that can have a version of a key with prefix.
func (g *tableReader) verifyPrefix(prefix []byte) (err error) {
	defer recoverError(&err)
	index, err := g.readIndex()
	if err != nil {
		return err
	}
	// blocksBelow counts the blocks that begin below key.
	blocksBelow := func(key []byte) int {
		return sort.Search(index.OffsetsLength(), func(i int) bool {
			return bytes.Compare(firstKey(index, i), key) >= 0
		})
	}
	lo, hi := max(blocksBelow(prefix)-1, 0), index.OffsetsLength()-1
	if end := keys.PrefixEnd(prefix); end != nil {
		hi = blocksBelow(end) - 1
	}
	_, err = g.verifyBlocks(index, lo, hi)
	return err
}

// firstKey returns the first key of block i, without its version.
func firstKey(index *fb.TableIndex, i int) []byte {
	var o fb.BlockOffset
	index.Offsets(&o, i)
	return y.ParseKey(o.KeyBytes())
}

// verifyAll verifies every block, and that there are as many keys as the index counts. It calls
// throttle after each chunk with the bytes that it has read, and stops at its error.
func (g *tableReader) verifyAll(throttle func(n int64) error) (err error) {
	defer recoverError(&err)
	index, err := g.readIndex()
	if err != nil {
		return err
	}
	n, entries := index.OffsetsLength(), uint64(0)
	for lo := 0; lo < n; {
		hi, size := lo, int64(0)
		for ; hi < n && size < verifyChunk; hi++ {
			_, length := extent(index, hi)
			size += length
		}
		some, err := g.verifyBlocks(index, lo, hi-1)
		if err != nil {
			return err
		}
		entries += some
		if err := throttle(size); err != nil {
			return err
		}
		lo = hi
	}
	if entries != uint64(index.KeyCount()) {
		return fmt.Errorf("%d keys are readable, but the index counts %d", entries, index.KeyCount())
	}
	return nil
}

// extent returns the position of block i in the file.
func extent(index *fb.TableIndex, i int) (offset, size int64) {
	var o fb.BlockOffset
	index.Offsets(&o, i)
	return int64(o.Offset()), int64(o.Len())
}

// verifyBlocks verifies blocks lo to hi and returns how many keys are in them.
func (g *tableReader) verifyBlocks(index *fb.TableIndex, lo, hi int) (entries uint64, err error) {
	r := blockReader{g: g, index: index, last: hi, work: blockBuffers.Get().(*blockBuffer)}
	defer blockBuffers.Put(r.work)
	for i := lo; i <= hi; i++ {
		n, err := r.block(i)
		if err != nil {
			return 0, err
		}
		entries += uint64(n)
	}
	return entries, nil
}
