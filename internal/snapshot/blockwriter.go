package snapshot

import (
	"encoding/binary"
	"fmt"
	"hash"
	"io"

	"github.com/klauspost/compress/zstd"
)

// blockWriter compresses, hashes and writes the blocks of a Writer.
type blockWriter struct {
	w      io.Writer
	sum    hash.Hash
	size   int64
	enc    *zstd.Encoder
	buf    []byte // the compressed block, reused
	stored int    // blocks stored since the last compressed one
}

// block compresses a block and writes it.
func (o *blockWriter) block(raw []byte) error {
	b := append(o.buf[:0], frameBlock)
	b = append(b, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(len(raw)))
	b = o.pack(b, raw)
	binary.BigEndian.PutUint32(b[1:], uint32(len(b)-9))
	o.buf = b
	return o.emit(b)
}

const (
	// sampleLen bytes of a block are compressed as a trial if the previous block did not
	// shrink. After many such blocks only every sampleEvery-th block is tried.
	sampleLen   = 16 << 10
	sampleEvery = 16
	// rawBlockLen is how much a raw block of a zstd frame can hold.
	rawBlockLen = 128 << 10
)

// shrunk reports whether compression saved at least a fifth, which makes it worth its CPU time.
func shrunk(from, to int) bool { return to < from-from/5 }

// pack appends the block raw to b as a zstd frame. Incompressible data, such as random,
// compressed or encrypted values, is stored in the frame as it is.
func (o *blockWriter) pack(b, raw []byte) []byte {
	if o.promising(b, raw) {
		if packed := o.enc.EncodeAll(raw, b); shrunk(len(raw), len(packed)-len(b)) {
			o.stored = 0
			return packed
		}
	}
	o.stored++
	return appendStored(b, raw)
}

// promising reports whether to compress a block at all. It uses the free capacity of b as
// scratch space.
func (o *blockWriter) promising(b, raw []byte) bool {
	switch {
	case o.stored == 0 || len(raw) <= 2*sampleLen:
		return true
	case o.stored > sampleEvery && o.stored%sampleEvery != 0:
		return false
	}
	at := (len(raw) - sampleLen) / 2
	return shrunk(sampleLen, len(o.enc.EncodeAll(raw[at:at+sampleLen], b))-len(b))
}

// appendStored appends a zstd frame of raw blocks (RFC 8878, 3.1.1): the magic number, a
// descriptor (one segment, the size in 4 bytes), the size, and the blocks. Each block follows a
// 3-byte header with its length, its kind (0) and the last-block flag.
func appendStored(b, raw []byte) []byte {
	b = append(b, 0x28, 0xb5, 0x2f, 0xfd, 0xa0)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(raw)))
	for len(raw) > 0 {
		n := min(len(raw), rawBlockLen)
		head := uint32(n) << 3
		if n == len(raw) {
			head |= 1
		}
		b = append(b, byte(head), byte(head>>8), byte(head>>16))
		b = append(b, raw[:n]...)
		raw = raw[n:]
	}
	return b
}

func (o *blockWriter) emit(b []byte) error {
	o.sum.Write(b)
	o.size += int64(len(b))
	if _, err := o.w.Write(b); err != nil {
		return fmt.Errorf("writing snapshot: %w", err)
	}
	return nil
}
