package snapshot

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/logformat"
)

// Writer writes one snapshot. It is not safe for concurrent use. After an error every later call
// returns that error.
type Writer struct {
	out     blockWriter
	raw     []byte // the open block
	lastKey []byte
	header  Header
	footer  Footer
	err     error
	closed  bool
}

// NewWriter writes the header to w and returns a writer of the records.
func NewWriter(w io.Writer, h Header) (*Writer, error) {
	// A window no larger than a block limits the memory.
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(blockTarget), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, fmt.Errorf("making snapshot compressor: %w", err)
	}
	sw := &Writer{
		out:    blockWriter{w: w, sum: sha256.New(), enc: enc},
		header: h,
		raw:    make([]byte, 0, blockTarget+4096),
	}
	if err := sw.writeHeader(h); err != nil {
		return nil, err
	}
	return sw, nil
}

func (sw *Writer) writeHeader(h Header) error {
	msg, err := proto.MarshalOptions{Deterministic: true}.Marshal(&HeaderProto{
		ClusterId:   h.ClusterID,
		Index:       h.Index,
		Since:       h.Since,
		CreatedAt:   h.CreatedAt,
		Keys:        h.Keys,
		Services:    h.Services,
		Marker:      uint64(h.Marker),
		SinceMarker: uint64(h.SinceMarker),
		Timeline:    h.Timeline,
		Scope:       h.Scope,
	})
	if err != nil {
		return fmt.Errorf("encoding snapshot header: %w", err)
	}
	if len(msg) > maxHeaderLen {
		return fmt.Errorf("encoding snapshot header: %d bytes, at most %d", len(msg), maxHeaderLen)
	}
	b := append([]byte(nil), magic[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(cmp.Or(h.Format, logformat.First)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(msg)))
	return sw.out.emit(append(b, msg...))
}

// Write adds one record. Keys must ascend strictly. The record's slices are copied; the caller
// may reuse them.
func (sw *Writer) Write(r Record) error {
	if sw.err != nil {
		return sw.err
	}
	if err := sw.check(r); err != nil {
		sw.err = fmt.Errorf("writing snapshot record: %w", err)
		return sw.err
	}
	sw.lastKey = append(sw.lastKey[:0], r.Key...)
	sw.raw = appendRecord(sw.raw, r)
	sw.footer.Records++
	sw.footer.Bytes += uint64(len(r.Key) + len(r.Value))
	if len(sw.raw) >= sw.target() {
		return sw.flush()
	}
	return nil
}

func (sw *Writer) target() int {
	if sw.header.Since > 0 {
		return incrementTarget
	}
	return blockTarget
}

func (sw *Writer) check(r Record) error {
	switch {
	case sw.closed:
		return errors.New("writer is closed")
	case len(r.Key) == 0 || len(r.Key) > MaxKeyLen:
		return fmt.Errorf("key of %d bytes", len(r.Key))
	case len(r.Value) > MaxValueLen:
		return fmt.Errorf("value of %d bytes", len(r.Value))
	case r.Version > sw.header.Index || r.Version <= sw.header.sinceOf(r.Key):
		return fmt.Errorf("version %d outside (%d, %d]", r.Version, sw.header.sinceOf(r.Key), sw.header.Index)
	case r.Deleted && (sw.header.Since == 0 || len(r.Value) > 0):
		return errors.New("a deletion has no value and belongs in an increment")
	case sw.footer.Records > 0 && bytes.Compare(r.Key, sw.lastKey) <= 0:
		return errors.New("keys do not ascend")
	}
	return nil
}

func appendRecord(b []byte, r Record) []byte {
	var flags byte
	if r.Deleted {
		flags |= flagDeleted
	}
	b = append(b, flags)
	b = binary.AppendUvarint(b, r.Version)
	b = binary.AppendUvarint(b, uint64(len(r.Key)))
	b = append(b, r.Key...)
	b = binary.AppendUvarint(b, uint64(len(r.Value)))
	return append(b, r.Value...)
}

// flush writes the open block.
func (sw *Writer) flush() error {
	if sw.err == nil && len(sw.raw) > 0 {
		sw.err = sw.out.block(sw.raw)
		sw.raw = sw.raw[:0]
	}
	return sw.err
}

// Close writes the last block and the footer. It neither closes nor syncs the underlying
// writer.
func (sw *Writer) Close() (Footer, error) {
	if sw.closed {
		return sw.footer, nil
	}
	if err := sw.flush(); err != nil {
		return Footer{}, err
	}
	b := append([]byte(nil), frameFooter)
	b = binary.BigEndian.AppendUint64(b, sw.footer.Records)
	b = binary.BigEndian.AppendUint64(b, sw.footer.Bytes)
	sw.err = sw.out.emit(b)
	if sw.err != nil {
		return Footer{}, sw.err
	}
	sw.out.sum.Sum(sw.footer.Sum[:0])
	sw.err = sw.out.emit(sw.footer.Sum[:])
	if sw.err != nil {
		return Footer{}, sw.err
	}
	sw.closed = true
	sw.out.sum.Sum(sw.footer.FileSum[:0])
	sw.footer.Size = sw.out.size
	return sw.footer, nil
}
