package badgerfiles

import (
	"bytes"
	"crypto/aes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/proto"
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

// openTable opens a table and verifies what Badger reads when it opens it: the index, and the last
// block.
func openTable(t tableFile, keys *tableKeys) (g *tableReader, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("unreadable: %v", p)
		}
	}()
	g = &tableReader{tableFile: t}
	if t.keyID != 0 {
		if keys == nil {
			return nil, errors.New("encrypted, and the engine is not")
		}
		key, err := keys.registry.DataKey(t.keyID)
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
	part := func(what string) ([]byte, error) {
		var n [4]byte
		if at -= 4; at < 0 {
			return nil, fmt.Errorf("cut off before its %s", what)
		}
		if _, err := g.f.ReadAt(n[:], at); err != nil {
			return nil, err
		}
		size := binary.BigEndian.Uint32(n[:])
		if at -= int64(size); size == 0 || size > math.MaxInt32 || at < 0 {
			return nil, fmt.Errorf("%s of %d bytes", what, size)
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
		return errors.New("no blocks")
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

// cover verifies the blocks that can have a version of a key in from..to, or from from on if to is
// nil. next is the first key of the block after them, nil if there is none: keys below it are covered.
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

// verifyAll verifies every block, and that there are as many keys as the table says. It calls throttle
// after each chunk with the bytes that it has read, and stops at its error.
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
			_, length := g.place(hi)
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
		return g.corrupt(fmt.Errorf("%d keys can be read, it has %d", keys, g.keyCount))
	}
	g.done.Store(true)
	g.index.Store(nil)
	return g.f.Close()
}

func (g *tableReader) place(i int) (offset, size int64) {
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

// blockReader reads and verifies blocks of a table in their order, up to last, in chunks.
type blockReader struct {
	g     *tableReader
	index *fb.TableIndex
	last  int
	work  *blockBuffer
	// work.read[:have] is the file from byte at on.
	at, have int64
}

// block verifies block i and returns how many entries it has.
func (r *blockReader) block(i int) (entries uint32, err error) {
	var o fb.BlockOffset
	r.index.Offsets(&o, i)
	from, size := int64(o.Offset()), int64(o.Len())
	if size < 8 || size > maxTableBlock || from+size > r.g.size {
		return 0, fmt.Errorf("block %d of %d bytes at %d", i, size, from)
	}
	raw, err := r.raw(i, from, size)
	if err != nil {
		return 0, err
	}
	if entries, err = r.g.verifyBlock(raw, r.work); err != nil {
		return 0, fmt.Errorf("block %d at %d: %w", i, from, err)
	}
	return entries, nil
}

// raw returns block i as it is in the file.
func (r *blockReader) raw(i int, from, size int64) ([]byte, error) {
	if from < r.at || from+size > r.at+r.have {
		want := size
		if i < r.last {
			want = max(size, min(verifyChunk, r.g.size-from))
		}
		if int64(len(r.work.read)) < want {
			r.work.read = make([]byte, want)
		}
		r.at, r.have = from, 0
		if _, err := r.g.f.ReadAt(r.work.read[:want], from); err != nil {
			return nil, err
		}
		r.have = want
	}
	return r.work.read[from-r.at : from-r.at+size], nil
}

// verifyBlock decrypts and decompresses a block and compares it with its checksum:
//
//	entries | offsets of the entries | their number (4, BE) | checksum | its length (4, BE)
func (g *tableReader) verifyBlock(raw []byte, work *blockBuffer) (entries uint32, err error) {
	if raw, err = g.decrypt(raw); err != nil {
		return 0, err
	}
	if raw, err = work.decompress(raw, g.compression); err != nil {
		return 0, err
	}
	end := len(raw) - 4
	if end < 0 {
		return 0, errors.New("too short")
	}
	size := int64(binary.BigEndian.Uint32(raw[end:]))
	if size > int64(end)-4 {
		return 0, fmt.Errorf("checksum of %d bytes", size)
	}
	data, sum := raw[:end-int(size)], raw[end-int(size):end]
	return binary.BigEndian.Uint32(data[len(data)-4:]), checkSum(data, sum)
}

func (g *tableReader) decrypt(b []byte) ([]byte, error) {
	if g.dataKey == nil {
		return b, nil
	}
	if len(b) < aes.BlockSize {
		return nil, errors.New("too short to be encrypted")
	}
	at := len(b) - aes.BlockSize
	return y.XORBlockAllocate(b[:at], g.dataKey, b[at:])
}

// blockBuffer is the memory that blocks are read into and decompressed in.
type blockBuffer struct{ read, plain []byte }

var blockBuffers = sync.Pool{New: func() any { return new(blockBuffer) }}

func (w *blockBuffer) decompress(b []byte, how options.CompressionType) ([]byte, error) {
	switch how {
	case options.None:
		return b, nil
	case options.Snappy:
		n, err := snappy.DecodedLen(b)
		if err != nil {
			return nil, err
		}
		if n > maxTableBlock {
			return nil, fmt.Errorf("a block of %d bytes", n)
		}
		w.plain = slices.Grow(w.plain[:0], n)
		return snappy.Decode(w.plain[:n], b)
	case options.ZSTD:
		return y.ZSTDDecompress(nil, b)
	}
	return nil, fmt.Errorf("unknown compression %d", how)
}

// checkSum compares data with one of Badger's marshalled checksums.
func checkSum(data, sum []byte) error {
	// The usual one has field 2, the sum, and CRC-32C, which is 0 and left out.
	if len(sum) > 1 && sum[0] == 2<<3 {
		if want, n := binary.Uvarint(sum[1:]); n == len(sum)-1 && want == uint64(crc32.Checksum(data, y.CastagnoliCrcTable)) {
			return nil
		}
	}
	var want pb.Checksum
	if err := proto.Unmarshal(sum, &want); err != nil {
		return fmt.Errorf("its checksum: %w", err)
	}
	if want.Algo != pb.Checksum_CRC32C {
		return fmt.Errorf("checksum of unknown kind %d", want.Algo)
	}
	return y.VerifyChecksum(data, &want)
}

func (g *tableReader) corrupt(err error) error {
	return fmt.Errorf("%w: %s: %w", ErrCorrupt, g.path, err)
}
