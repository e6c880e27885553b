package blobs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/disk/writeback"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

// A file has its blobs without gaps, and then a footer. Numbers are big-endian. The format of the
// engine's state.json, which lists the files, is also the version of this layout.
//
//	footer  an entry for each blob | length of the entries (4) | CRC-32C of both (4)
//
// That checksum starts from the file's number, so a file under a wrong name is damaged.
const (
	// FileBytes is the size after which the next file begins. A step of Collect needs about that
	// much free space.
	FileBytes = 16 << 20

	extension  = ".blob"
	trailerLen = 8 // the length and the checksum
)

// entry describes a blob in a footer, which has these fields in this order.
type entry struct {
	Name    name
	Version uint64
	Extent  extent
}

// extent locates and verifies a blob in its file.
type extent struct {
	Offset, StoredLen uint32
	RecordLen         uint32 // before compression and encryption
	Checksum          uint32 // CRC-32C of the stored bytes
}

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errFooter  = errors.New("the footer has a wrong length or checksum")
)

// newEntry returns an entry without its offset.
func newEntry(n name, version uint64, record, stored []byte) entry {
	x := extent{
		StoredLen: uint32(len(stored)),
		RecordLen: uint32(len(record)),
		Checksum:  crc32.Checksum(stored, castagnoli),
	}
	return entry{Name: n, Version: version, Extent: x}
}

// handle is an *os.File or a *memoryFile.
type handle interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Truncate(size int64) error
	Sync() error
}

// file is one blob file. One goroutine at a time appends to it, finishes it and syncs it, in that
// order. Any goroutine may read its blobs meanwhile.
type file struct {
	number uint32
	path   string // empty in memory
	handle handle
	size   int64

	appended []entry          // nil once the footer has them
	pacer    *writeback.Pacer // nil in memory
	// syncErr is the first error of a writeback or a sync. The kernel reports it only once.
	syncErr error
}

func filePath(dir string, number uint32) string {
	return filepath.Join(dir, fmt.Sprintf("%06d%s", number, extension))
}

func createFile(dir string, number uint32) (*file, error) {
	if dir == "" {
		return &file{number: number, handle: new(memoryFile)}, nil
	}
	path := filePath(dir, number)
	h, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	return &file{number: number, path: path, handle: h, pacer: writeback.NewPacer(h)}, nil
}

// openFile opens a finished file, and returns the entries of its footer.
func openFile(dir string, number uint32) (f *file, entries []entry, err error) {
	f = &file{number: number, path: filePath(dir, number)}
	h, err := os.Open(f.path)
	if err != nil {
		return nil, nil, f.classify(err)
	}
	f.handle = h
	f.size, err = h.Seek(0, io.SeekEnd)
	if err == nil {
		entries, err = f.readFooter()
	}
	if err != nil {
		f.close()
		return nil, nil, err
	}
	return f, entries, nil
}

// append writes a blob, and returns e with its offset. It overwrites what a failed call has left.
func (f *file) append(e entry, stored []byte) (entry, error) {
	if _, err := f.handle.WriteAt(stored, f.size); err != nil {
		return entry{}, err
	}
	if f.pacer != nil {
		f.syncErr = f.pacer.Grown(len(stored)) // it repeats its first error
	}
	e.Extent.Offset = uint32(f.size)
	f.appended = append(f.appended, e)
	f.size += int64(len(stored))
	return e, nil
}

// finish writes the footer. After an error the file is still unfinished.
func (f *file) finish() error {
	footer, err := binary.Append(nil, binary.BigEndian, f.appended)
	if err != nil {
		return err
	}
	footer = binary.BigEndian.AppendUint32(footer, uint32(len(footer)))
	footer = binary.BigEndian.AppendUint32(footer, crc32.Update(f.number, castagnoli, footer))
	if _, err := f.handle.WriteAt(footer, f.size); err != nil {
		return err
	}
	// This removes the rest of a failed write, and the space that XFS reserves for a growing file.
	size := f.size + int64(len(footer))
	if err := f.handle.Truncate(size); err != nil {
		return err
	}
	f.size = size
	f.appended = nil
	return nil
}

// sync makes the content durable. After an error all later calls fail too.
func (f *file) sync() error {
	if f.syncErr == nil {
		f.syncErr = f.handle.Sync()
	}
	return f.syncErr
}

func (f *file) readFooter() ([]entry, error) {
	if f.size < trailerLen {
		return nil, f.classify(errFooter)
	}
	var trailer [trailerLen]byte
	if _, err := f.handle.ReadAt(trailer[:], f.size-trailerLen); err != nil {
		return nil, f.classify(err)
	}
	length := int64(binary.BigEndian.Uint32(trailer[:4]))
	start := f.size - trailerLen - length
	if start < 0 {
		return nil, f.classify(errFooter)
	}
	checked := make([]byte, length+4) // the entries and their length
	if _, err := f.handle.ReadAt(checked, start); err != nil {
		return nil, f.classify(err)
	}
	if crc32.Update(f.number, castagnoli, checked) != binary.BigEndian.Uint32(trailer[4:]) {
		return nil, f.classify(errFooter)
	}
	entries := make([]entry, int(length)/binary.Size(entry{}))
	_, err := binary.Decode(checked, binary.BigEndian, entries)
	return entries, f.classify(err)
}

// read copies the stored bytes of a blob into buf, and verifies the copy.
func (f *file) read(x extent, buf *buffers) ([]byte, error) {
	buf.stored = slices.Grow(buf.stored[:0], int(x.StoredLen))[:x.StoredLen]
	if _, err := f.handle.ReadAt(buf.stored, int64(x.Offset)); err != nil {
		return nil, f.classify(err)
	}
	if crc32.Checksum(buf.stored, castagnoli) != x.Checksum {
		return nil, f.classify(fmt.Errorf("the record at offset %d has a wrong checksum", x.Offset))
	}
	return buf.stored, nil
}

// verify is Files.Verify for one file.
func (f *file) verify(throttle func(bytes int64) error) error {
	entries, err := f.readFooter()
	if err != nil {
		return err
	}
	var buf buffers
	var unreported int64
	for _, e := range entries {
		if _, err := f.read(e.Extent, &buf); err != nil {
			return err
		}
		unreported += int64(e.Extent.StoredLen)
		if unreported < 1<<20 {
			continue
		}
		if err := throttle(unreported); err != nil {
			return err
		}
		unreported = 0
	}
	return throttle(unreported)
}

// classify turns the error of a read into ErrCorrupt, unless the file may be intact.
func (f *file) classify(err error) error {
	if err == nil || errors.Is(err, os.ErrClosed) || ioerr.Fixable(err) {
		return ioerr.Explain(err)
	}
	return fmt.Errorf("%w: %s: %w", badgerfiles.ErrCorrupt, f.path, err)
}

// close ignores errors, because only sync makes a promise about the content.
func (f *file) close() { _ = f.handle.Close() }
