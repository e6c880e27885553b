package badgerfiles

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/y"
)

const (
	// maxTableBlock bounds one block, compressed or not: a record and its framing.
	maxTableBlock = 64 << 20
	// verifyChunk is how much of a table is read at a time.
	verifyChunk = 256 << 10
)

// tableReader verifies the blocks of one table. Its index is verified first, and shows which keys
// are in which block.
type tableReader struct {
	tableFile
	f       *os.File
	dataKey []byte
	size    int64
	// maxVersion is the newest version in the table.
	maxVersion uint64
	keyCount   uint32
	// first is the table's first key; last the first of its last block, which is
	// verified already.
	first, last []byte

	mu    sync.Mutex // held by verifyAll
	index atomic.Pointer[fb.TableIndex]
	seen  []atomic.Uint32 // a bit for each verified block
	done  atomic.Bool
}

// openTable opens a table and verifies the parts that Badger reads when it opens it: the index, and
// the last block.
func openTable(t tableFile, registry *badger.KeyRegistry) (g *tableReader, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("unreadable: %v", p)
		}
	}()
	g = &tableReader{tableFile: t}
	if t.keyID != 0 {
		if registry == nil {
			return nil, errors.New("the table is encrypted, but the engine has no encryption key")
		}
		key, err := registry.DataKey(t.keyID)
		if err != nil {
			return nil, err
		}
		g.dataKey = key.Data
	}
	if g.f, err = os.Open(t.path); err != nil {
		return nil, err
	}
	if err := g.readIndex(); err != nil {
		_ = g.f.Close()
		return nil, err
	}
	if _, err := g.verifyBlocks(g.blocks()-1, g.blocks()-1); err != nil {
		_ = g.f.Close()
		return nil, err
	}
	return g, nil
}

// readIndex reads the end of a table, and checks the lengths there, which Badger does not:
//
//	blocks | index | index length (4, BE) | checksum | checksum length (4, BE)
func (g *tableReader) readIndex() error {
	info, err := g.f.Stat()
	if err != nil {
		return err
	}
	g.size = info.Size()
	at := g.size
	part := func(name string) ([]byte, error) {
		var n [4]byte
		if at -= 4; at < 0 {
			return nil, fmt.Errorf("the table ends before its %s", name)
		}
		if _, err := g.f.ReadAt(n[:], at); err != nil {
			return nil, err
		}
		size := binary.BigEndian.Uint32(n[:])
		if at -= int64(size); size == 0 || size > math.MaxInt32 || at < 0 {
			return nil, fmt.Errorf("the %s has an invalid length of %d bytes", name, size)
		}
		b := make([]byte, size)
		_, err := g.f.ReadAt(b, at)
		return b, err
	}
	sum, err := part("checksum")
	if err != nil {
		return err
	}
	index, err := part("index")
	if err != nil {
		return err
	}
	if err := checkSum(index, sum); err != nil {
		return fmt.Errorf("index: %w", err)
	}
	if index, err = g.decrypt(index); err != nil {
		return fmt.Errorf("index: %w", err)
	}
	table := fb.GetRootAsTableIndex(index, 0)
	n := table.OffsetsLength()
	if n == 0 {
		return errors.New("the index lists no blocks")
	}
	g.maxVersion, g.keyCount = table.MaxVersion(), table.KeyCount()
	g.first, g.last = bytes.Clone(firstKey(table, 0)), bytes.Clone(firstKey(table, n-1))
	g.seen = make([]atomic.Uint32, (n+31)/32)
	g.index.Store(table)
	return nil
}

// blocks returns how many blocks the table has.
func (g *tableReader) blocks() int { return g.index.Load().OffsetsLength() }

// firstKey returns the first key of block i, without its version.
func firstKey(index *fb.TableIndex, i int) []byte {
	var o fb.BlockOffset
	index.Offsets(&o, i)
	return y.ParseKey(o.KeyBytes())
}

// cover verifies the blocks that can have a version of a key in from..to, or after from if to is
// nil. next is the first key of the block after them, nil if there is none: keys below it are
// covered.
func (g *tableReader) cover(from, to []byte) (next []byte, err error) {
	index := g.index.Load()
	if g.done.Load() || index == nil {
		return nil, nil
	}
	if to != nil && bytes.Compare(g.first, to) > 0 {
		return g.first, nil
	}
	if bytes.Compare(from, g.last) > 0 {
		return nil, nil
	}
	n := index.OffsetsLength()
	lo := max(0, sort.Search(n, func(i int) bool { return bytes.Compare(firstKey(index, i), from) >= 0 })-1)
	hi := n - 1
	if to != nil {
		hi = lo + sort.Search(n-lo, func(i int) bool { return bytes.Compare(firstKey(index, lo+i), to) > 0 }) - 1
		hi = max(hi, lo)
	}
	if hi+1 < n {
		next = firstKey(index, hi+1)
	}
	for i := lo; i <= hi; i++ {
		if g.isSeen(i) {
			continue
		}
		end := i
		for end < hi && !g.isSeen(end+1) {
			end++
		}
		if _, err := g.verifyBlocks(i, end); err != nil {
			return nil, err
		}
		i = end
	}
	return next, nil
}

func (g *tableReader) isSeen(i int) bool { return g.seen[i/32].Load()&(1<<(i%32)) != 0 }

// verifyAll verifies every block, and that there are as many keys as the index counts. It calls
// throttle after each chunk with the bytes that it has read, and stops at its error.
func (g *tableReader) verifyAll(throttle func(n int64) error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.done.Load() {
		return nil
	}
	n, keys := g.blocks(), uint64(0)
	for lo := 0; lo < n; {
		hi, size := lo, int64(0)
		for ; hi < n && size < verifyChunk; hi++ {
			_, length := g.extent(hi)
			size += length
		}
		some, err := g.verifyBlocks(lo, hi-1)
		if err != nil {
			return err
		}
		keys += some
		if err := throttle(size); err != nil {
			return err
		}
		lo = hi
	}
	if keys != uint64(g.keyCount) {
		return g.corrupt(fmt.Errorf("%d keys are readable, but the index counts %d", keys, g.keyCount))
	}
	g.done.Store(true)
	g.index.Store(nil)
	return g.f.Close()
}

// extent returns the position of block i in the file.
func (g *tableReader) extent(i int) (offset, size int64) {
	var o fb.BlockOffset
	g.index.Load().Offsets(&o, i)
	return int64(o.Offset()), int64(o.Len())
}

// verifyBlocks verifies blocks lo to hi and returns how many keys are in them.
func (g *tableReader) verifyBlocks(lo, hi int) (keys uint64, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = g.corrupt(fmt.Errorf("unreadable: %v", p))
		}
	}()
	index := g.index.Load()
	if index == nil {
		return 0, nil // verified meanwhile
	}
	r := blockReader{g: g, index: index, last: hi, work: blockBuffers.Get().(*blockBuffer)}
	defer blockBuffers.Put(r.work)
	for i := lo; i <= hi; i++ {
		n, err := r.block(i)
		if g.done.Load() && errors.Is(err, os.ErrClosed) {
			return 0, nil // verified by another goroutine, and closed
		}
		if err != nil {
			return 0, g.corrupt(err)
		}
		keys += uint64(n)
		g.seen[i/32].Or(1 << (i % 32))
	}
	return keys, nil
}

func (g *tableReader) corrupt(err error) error {
	return fmt.Errorf("%w: %s: %w", ErrCorrupt, g.path, err)
}
