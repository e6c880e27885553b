package snapshot

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/logformat"
)

// Reader reads one snapshot. It is not safe for concurrent use. Until Next returns io.EOF nothing
// is verified: the caller must be able to discard the records.
//
// It keeps only about one block in memory, because a chain of backups has many readers open at
// once.
type Reader struct {
	in      *bufio.Reader
	sum     hash.Hash
	header  Header
	footer  Footer
	raw     []byte // block, reused
	rest    []byte // the unread part of raw
	lastKey []byte
	err     error
}

// BufferSize is a sufficient buffer for the input of a Reader: large reads bypass the buffer.
const BufferSize = 8 << 10

// frames has buffers for compressed blocks. A reader needs one only while it unpacks a block.
var frames = sync.Pool{New: func() any { return new([]byte) }}

// decoder is shared by all readers, and unpacks up to four blocks at a time. Without a stream it
// needs no Close. It is not pooled: one that a synctest bubble creates works in that bubble only.
var decoder = func() *zstd.Decoder {
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(4), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(maxBlockLen), zstd.WithDecoderMaxWindow(8<<20))
	if err != nil {
		panic(err) // the options above are invalid
	}
	return dec
}()

// NewReader reads and checks the header.
func NewReader(r io.Reader) (*Reader, error) {
	sr := &Reader{in: bufio.NewReaderSize(r, BufferSize), sum: sha256.New()}
	if err := sr.readHeader(); err != nil {
		return nil, err
	}
	return sr, nil
}

// PeekHeader reads the header of a file without consuming it from r, whose buffer must have
// MaxHeaderBytes. The header is not verified.
func PeekHeader(r *bufio.Reader) (Header, error) {
	fixed, err := r.Peek(fixedHeader)
	if err != nil && !errors.Is(err, io.EOF) {
		return Header{}, fmt.Errorf("reading snapshot: %w", err)
	}
	size := 0
	if len(fixed) == fixedHeader {
		size = int(min(binary.BigEndian.Uint32(fixed[10:]), maxHeaderLen))
	}
	front, err := r.Peek(fixedHeader + size)
	if err != nil && !errors.Is(err, io.EOF) {
		return Header{}, fmt.Errorf("reading snapshot: %w", err)
	}
	sr, err := NewReader(bytes.NewReader(front))
	if err != nil {
		return Header{}, err
	}
	return sr.Header(), nil
}

func (sr *Reader) readHeader() error {
	var fixed [14]byte
	n, err := io.ReadFull(sr.in, fixed[:])
	if !HasMagic(fixed[:n]) {
		if err != nil && !isEOF(err) {
			return fmt.Errorf("reading snapshot: %w", err)
		}
		if IsConsul(io.MultiReader(bytes.NewReader(fixed[:n]), sr.in)) {
			return fmt.Errorf("%w: %s", ErrNotSnapshot, ConsulAdvice)
		}
		return ErrNotSnapshot
	}
	if err != nil {
		return sr.readError("header", err)
	}
	v := uint32(binary.BigEndian.Uint16(fixed[8:]))
	switch {
	case v > logformat.Newest:
		return fmt.Errorf("%w: it has format %d, this one reads up to %d: "+
			"install the version that wrote it, or a later one", ErrTooNew, v, logformat.Newest)
	case v == 0:
		return corrupt("format version 0")
	case v < logformat.First:
		return logformat.TooOld("the file")
	}
	size := binary.BigEndian.Uint32(fixed[10:])
	if size > maxHeaderLen {
		return corrupt("header of %d bytes", size)
	}
	msg := make([]byte, size)
	if err := sr.readFull(msg, "header"); err != nil {
		return err
	}
	sr.sum.Write(fixed[:])
	sr.sum.Write(msg)
	sr.footer.Size = int64(len(fixed) + len(msg))
	sr.header.Format = v
	return sr.decodeHeader(msg)
}

func (sr *Reader) decodeHeader(msg []byte) error {
	var h HeaderProto
	if err := proto.Unmarshal(msg, &h); err != nil {
		return corrupt("header: %v", err)
	}
	if h.Since > h.Index {
		return corrupt("header: since %d is after index %d", h.Since, h.Index)
	}
	sr.header = Header{
		ClusterID: h.ClusterId, Index: h.Index, Since: h.Since,
		Marker: Marker(h.Marker), SinceMarker: Marker(h.SinceMarker), Timeline: h.Timeline, Scope: h.Scope,
		CreatedAt: h.CreatedAt, Keys: h.Keys, Services: h.Services, Format: sr.header.Format,
	}
	return nil
}

// Header returns the header. It is verified only after Next returned io.EOF.
func (sr *Reader) Header() Header { return sr.header }

// Footer returns the verified footer after Next returned io.EOF.
func (sr *Reader) Footer() Footer { return sr.footer }

// Next returns the next record. Its slices are valid until the next call. It returns io.EOF
// only after it has verified the count, the checksum of the complete file and that nothing
// follows. After any other error the caller must use nothing of the file.
func (sr *Reader) Next() (Record, error) {
	if sr.err != nil {
		return Record{}, sr.err
	}
	r, err := sr.next()
	if err != nil {
		sr.err = err
		sr.in, sr.raw, sr.rest = nil, nil, nil
	}
	return r, err
}

func (sr *Reader) next() (Record, error) {
	if len(sr.rest) == 0 {
		if err := sr.nextFrame(); err != nil {
			return Record{}, err
		}
	}
	r, err := sr.parse()
	if err != nil {
		return Record{}, err
	}
	if sr.footer.Records > 0 && bytes.Compare(r.Key, sr.lastKey) <= 0 {
		return Record{}, corrupt("record %d: keys do not ascend", sr.footer.Records)
	}
	sr.lastKey = append(sr.lastKey[:0], r.Key...)
	sr.footer.Records++
	sr.footer.Bytes += uint64(len(r.Key) + len(r.Value))
	return r, nil
}

// parse consumes one record of the block.
func (sr *Reader) parse() (Record, error) {
	c := cursor{b: sr.rest}
	flags := c.byte()
	r := Record{Deleted: flags&flagDeleted != 0}
	r.Version = c.uvarint()
	r.Key = c.bytes(MaxKeyLen)
	r.Value = c.bytes(MaxValueLen)
	switch {
	case c.bad || flags&^flagDeleted != 0 || len(r.Key) == 0:
		return Record{}, corrupt("record %d: bad framing", sr.footer.Records)
	case r.Version > sr.header.Index || r.Version <= sr.header.sinceOf(r.Key):
		return Record{}, corrupt("record %d: version %d", sr.footer.Records, r.Version)
	case r.Deleted && (sr.header.Since == 0 || len(r.Value) > 0):
		return Record{}, corrupt("record %d: misplaced deletion", sr.footer.Records)
	}
	sr.rest = c.b
	return r, nil
}

// nextFrame reads the next block. At the footer it returns io.EOF.
func (sr *Reader) nextFrame() error {
	var head [9]byte
	if err := sr.readFull(head[:1], "frame"); err != nil {
		return err
	}
	switch head[0] {
	case frameFooter:
		return sr.readFooter()
	case frameBlock:
	default:
		return corrupt("frame of unknown type %d at byte %d", head[0], sr.footer.Size)
	}
	if err := sr.readFull(head[1:], "frame"); err != nil {
		return err
	}
	packed, plain := binary.BigEndian.Uint32(head[1:]), binary.BigEndian.Uint32(head[5:])
	if packed == 0 || packed > maxPackedLen || plain == 0 || plain > maxBlockLen {
		return corrupt("block of %d bytes, %d unpacked, at byte %d", packed, plain, sr.footer.Size)
	}
	return sr.readBlock(head[:], int(packed), int(plain))
}

func (sr *Reader) readBlock(head []byte, packed, plain int) error {
	frame := frames.Get().(*[]byte)
	defer frames.Put(frame)
	*frame = grow(*frame, packed)
	if err := sr.readFull(*frame, "block"); err != nil {
		return err
	}
	sr.sum.Write(head)
	sr.sum.Write(*frame)
	raw, err := decoder.DecodeAll(*frame, grow(sr.raw, plain)[:0])
	if err != nil {
		return corrupt("block at byte %d: %v", sr.footer.Size, err)
	}
	if len(raw) != plain {
		return corrupt("block at byte %d: %d bytes, not %d", sr.footer.Size, len(raw), plain)
	}
	sr.footer.Size += int64(len(head) + packed)
	sr.raw, sr.rest = raw, raw
	return nil
}

func (sr *Reader) readFooter() error {
	b := make([]byte, 1+16+sha256.Size)
	b[0] = frameFooter
	if err := sr.readFull(b[1:], "footer"); err != nil {
		return err
	}
	sr.sum.Write(b[:17])
	if !bytes.Equal(b[17:], sr.sum.Sum(nil)) {
		return corrupt("checksum does not match")
	}
	if n := binary.BigEndian.Uint64(b[1:]); n != sr.footer.Records {
		return corrupt("footer says %d records, there were %d", n, sr.footer.Records)
	}
	if n := binary.BigEndian.Uint64(b[9:]); n != sr.footer.Bytes {
		return corrupt("footer says %d bytes, there were %d", n, sr.footer.Bytes)
	}
	if _, err := sr.in.ReadByte(); err == nil {
		return corrupt("data after the footer")
	} else if !errors.Is(err, io.EOF) {
		return fmt.Errorf("reading snapshot: %w", err)
	}
	copy(sr.footer.Sum[:], b[17:])
	sr.sum.Write(b[17:])
	sr.sum.Sum(sr.footer.FileSum[:0])
	sr.footer.Size += int64(len(b))
	return io.EOF
}

func (sr *Reader) readFull(b []byte, what string) error {
	if _, err := io.ReadFull(sr.in, b); err != nil {
		return sr.readError(what, err)
	}
	return nil
}

// readError distinguishes a truncated file from an input that failed.
func (sr *Reader) readError(what string, err error) error {
	if isEOF(err) {
		return corrupt("cut off in a %s after byte %d", what, sr.footer.Size)
	}
	return fmt.Errorf("reading snapshot: %w", err)
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func grow(b []byte, n int) []byte {
	if cap(b) < n {
		return make([]byte, n)
	}
	return b[:n]
}

// cursor consumes fields of a slice; bad is set when one did not fit.
type cursor struct {
	b   []byte
	bad bool
}

func (c *cursor) byte() byte {
	if len(c.b) == 0 {
		c.bad = true
		return 0
	}
	v := c.b[0]
	c.b = c.b[1:]
	return v
}

func (c *cursor) uvarint() uint64 {
	v, n := binary.Uvarint(c.b)
	if n <= 0 {
		c.bad = true
		return 0
	}
	c.b = c.b[n:]
	return v
}

func (c *cursor) bytes(limit uint64) []byte {
	n := c.uvarint()
	if c.bad || n > limit || n > uint64(len(c.b)) {
		c.bad = true
		return nil
	}
	v := c.b[:n:n]
	c.b = c.b[n:]
	return v
}
