package badgerfiles

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"os"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
)

// The parts of a memtable's log:
//
//	key id (8, BE) | base of the IVs (12) | records | zeros
//	record: meta (1) | user meta (1) | length of key, of value, expiry (uvarints) | key | value | CRC-32C (4, BE)
//
// The end of a key is its version. With a key id, key and value are encrypted.
const (
	logHeaderLen    = 20
	maxLogKeyLen    = 1 << 16
	maxLogRecordLen = 64 << 20
)

// errLogRecord means that the reader has reached damage or the end of the log.
var errLogRecord = errors.New("no record can be read")

// errLogEmpty means that the log has no header.
var errLogEmpty = errors.New("the log is empty")

// logReader reads the records of one log.
type logReader struct {
	in        *bufio.Reader
	key, base []byte
	at        int64 // where the next record begins
	buf       []byte
}

func newLogReader(f *os.File, at int64) *logReader {
	return &logReader{in: bufio.NewReaderSize(io.NewSectionReader(f, at, math.MaxInt64-at), 64<<10), at: at}
}

// findKey finds the key of an encrypted log, which record needs to read a version.
func (r *logReader) findKey(f *os.File, dir string, key []byte) error {
	var head [logHeaderLen]byte
	if _, err := f.ReadAt(head[:], 0); errors.Is(err, io.EOF) {
		return errLogEmpty
	} else if err != nil {
		return err
	}
	id := binary.BigEndian.Uint64(head[:])
	if id == 0 {
		return nil
	}
	registry, err := badger.OpenKeyRegistry(badger.KeyRegistryOptions{Dir: dir, ReadOnly: true, EncryptionKey: key})
	if err != nil {
		return err
	}
	data, err := registry.DataKey(id)
	if err != nil {
		return err
	}
	r.key, r.base = data.Data, head[8:]
	return nil
}

// record reads the next record and returns its version.
func (r *logReader) record() (version uint64, err error) {
	head, err := r.in.Peek(2 + 3*binary.MaxVarintLen64)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	at := 2
	var fields [3]uint64
	for i := range fields {
		v, n := binary.Uvarint(head[min(at, len(head)):])
		if n <= 0 {
			return 0, errLogRecord
		}
		fields[i], at = v, at+n
	}
	klen, vlen := fields[0], fields[1]
	if klen < 8 || klen > maxLogKeyLen || vlen > maxLogRecordLen {
		return 0, errLogRecord
	}
	size := at + int(klen+vlen) + crc32.Size
	if cap(r.buf) < size {
		r.buf = make([]byte, size)
	}
	b := r.buf[:size]
	if _, err := io.ReadFull(r.in, b); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, errLogRecord
	} else if err != nil {
		return 0, err
	}
	if crc32.Checksum(b[:size-crc32.Size], y.CastagnoliCrcTable) != binary.BigEndian.Uint32(b[size-crc32.Size:]) {
		return 0, errLogRecord
	}
	stored, err := r.decrypt(b[at : size-crc32.Size]) // key and value are encrypted as one stream
	if err != nil {
		return 0, err
	}
	r.at += int64(size)
	return y.ParseTs(stored[:klen]), nil
}

func (r *logReader) decrypt(b []byte) ([]byte, error) {
	if r.key == nil {
		return b, nil
	}
	iv := append(append([]byte{}, r.base...), 0, 0, 0, 0)
	binary.BigEndian.PutUint32(iv[12:], uint32(r.at))
	return y.XORBlockAllocate(b, r.key, iv)
}
