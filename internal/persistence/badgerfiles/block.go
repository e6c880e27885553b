package badgerfiles

import (
	"crypto/aes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/proto"
)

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
	from, size := extent(r.index, i)
	if size < 8 || size > maxTableBlock || from+size > r.g.size {
		return 0, fmt.Errorf("block %d has an invalid length of %d bytes at offset %d", i, size, from)
	}
	raw, err := r.raw(i, from, size)
	if err != nil {
		return 0, err
	}
	entries, err = r.g.verifyBlock(raw, r.work)
	if err != nil {
		return 0, fmt.Errorf("block %d at %d: %w", i, from, err)
	}
	return entries, nil
}

// raw returns block i as it is in the file.
func (r *blockReader) raw(i int, from, size int64) ([]byte, error) {
	if from < r.at || from+size > r.at+r.have {
		want := size
		if i < r.last {
			offset, length := extent(r.index, r.last)
			want = max(size, min(verifyChunk, offset+length-from))
		}
		if int64(len(r.work.read)) < want {
			r.work.read = make([]byte, want)
		}
		r.at, r.have = from, 0
		if _, err := r.g.source.ReadAt(r.work.read[:want], from); err != nil {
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
	raw, err = g.decrypt(raw)
	if err != nil {
		return 0, err
	}
	raw, err = work.decompress(raw, g.compression)
	if err != nil {
		return 0, err
	}
	end := len(raw) - 4
	if end < 0 {
		return 0, errors.New("the block is too short")
	}
	size := int64(binary.BigEndian.Uint32(raw[end:]))
	if size > int64(end)-4 {
		return 0, fmt.Errorf("the checksum has an invalid length of %d bytes", size)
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
			return nil, fmt.Errorf("the block has an invalid decompressed length of %d bytes", n)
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
		want, n := binary.Uvarint(sum[1:])
		if n == len(sum)-1 && want == uint64(crc32.Checksum(data, y.CastagnoliCrcTable)) {
			return nil
		}
	}
	var want pb.Checksum
	if err := proto.Unmarshal(sum, &want); err != nil {
		return fmt.Errorf("decoding the checksum: %w", err)
	}
	if want.Algo != pb.Checksum_CRC32C {
		return fmt.Errorf("unknown checksum algorithm %d", want.Algo)
	}
	return y.VerifyChecksum(data, &want)
}
