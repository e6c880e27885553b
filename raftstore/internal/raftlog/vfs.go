package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft-wal/types"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
)

// walFS is the file system under the log. It differs from raft-wal's own in these ways:
//
//   - A sync can run in the background (Flusher), or be left out (SyncWrites=false).
//   - It uses fdatasync.
//   - A sync counts only if the file can be read afterwards (inService).
//   - A file whose space cannot be reserved is removed.
//   - It can delete a file later (deleter).
//   - It reads less for a short entry (readFrame).
type walFS struct {
	sync    bool
	flush   *Flusher
	deleter *deleter
	// batch returns the first entry of the batch being written; ended is called after its sync.
	batch func() uint64
	ended func(error)
	// opening is set while raft-wal recovers the last segment. It then reads the whole last batch,
	// which readFrame must not shorten.
	opening atomic.Bool
}

var _ types.VFS = (*walFS)(nil)

// ListDir implements types.VFS.
func (v *walFS) ListDir(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir) // ordered by name
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Create implements types.VFS. The space is reserved at once, so a full disk
// fails here and not during an append.
func (v *walFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := reserve(f, int64(size)); err != nil {
		_ = f.Close()
		_ = os.Remove(path)
		return nil, fmt.Errorf("reserving %d bytes for %s: %w", size, path, err)
	}
	return &walFile{File: f, dir: dir, fs: v, reserved: int64(size)}, nil
}

// Delete implements types.VFS.
func (v *walFS) Delete(dir, name string) error { return v.deleter.delete(filepath.Join(dir, name)) }

// OpenReader implements types.VFS.
func (v *walFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	return &walReader{f}, nil
}

// walReader is a segment that is complete.
type walReader struct{ *os.File }

// ReadAt implements io.ReaderAt.
func (r *walReader) ReadAt(b []byte, off int64) (int, error) { return readFrame(r.File, b, off) }

const (
	// walBuffer is the size of raft-wal's reads for an entry of unknown length.
	walBuffer = 64 << 10
	// walFirstRead is enough for most entries, at a sixteenth of the size.
	walFirstRead = 4 << 10
	walReadAhead = 256 << 10
)

// readFrame reads less than raft-wal asks for if the read is for an entry of unknown length and the
// entry is short. It then returns io.EOF, as at the end of a file, and raft-wal uses the bytes that
// it needs. Reading a log of small entries becomes ten times as fast. Data that begins like an
// entry's frame is such a frame: an entry itself begins with its index and its term, and the term
// is not 0.
func readFrame(f io.ReaderAt, b []byte, off int64) (int, error) {
	if len(b) != walBuffer {
		return f.ReadAt(b, off)
	}
	n, err := f.ReadAt(b[:walFirstRead], off)
	if err != nil {
		return n, err
	}
	if b[0] == walEntryFrame && b[1] == 0 && b[2] == 0 && b[3] == 0 &&
		int64(binary.LittleEndian.Uint32(b[4:]))+walFrameLen <= walFirstRead {
		return n, io.EOF
	}
	more, err := f.ReadAt(b[n:], off+int64(n))
	return n + more, err
}

// OpenWriter implements types.VFS.
func (v *walFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &walFile{File: f, dir: dir, fs: v, reserved: info.Size()}, nil
}

// walFile is a segment being written.
type walFile struct {
	*os.File
	dir string
	fs  *walFS
	// reserved is the length of the file when it was opened.
	reserved int64
	// metadataSynced is set once the file's name and size are on disk. Until then file and
	// directory need a plain fsync; afterwards fdatasync is enough: the size is
	// reserved, and the modification time is not used.
	metadataSynced atomic.Bool
	// wrote is where the last write began.
	wrote atomic.Int64
	// readAhead is data for the scan of the segment at the start, in which
	// raft-wal reads eight bytes at a time, from one goroutine.
	readAhead   []byte
	readAheadAt int64
}

var _ io.ReaderAt = (*walFile)(nil)

// ReadAt implements io.ReaderAt.
func (f *walFile) ReadAt(b []byte, off int64) (int, error) {
	if len(b) != walFrameLen {
		if f.fs.opening.Load() {
			return f.File.ReadAt(b, off)
		}
		return readFrame(f.File, b, off)
	}
	if at := off - f.readAheadAt; at < 0 || at+walFrameLen > int64(len(f.readAhead)) {
		if f.readAhead == nil {
			f.readAhead = make([]byte, walReadAhead)
		}
		n, err := f.File.ReadAt(f.readAhead[:cap(f.readAhead)], off)
		f.readAhead, f.readAheadAt = f.readAhead[:n], off
		if n < walFrameLen {
			return copy(b, f.readAhead), err
		}
	}
	return copy(b, f.readAhead[off-f.readAheadAt:]), nil
}

// WriteAt implements io.WriterAt. It drops the read-ahead data of the scan at the start.
func (f *walFile) WriteAt(b []byte, off int64) (int, error) {
	f.readAhead = nil
	f.wrote.Store(off)
	// The last batch of a segment ends beyond the reserved space. XFS would expect the file to keep
	// growing, and give it three times its size. The write itself reports a lack of space.
	if end := off + int64(len(b)); end > f.reserved {
		_ = filesys.Allocate(f.File, end)
	}
	return f.File.WriteAt(b, off)
}

// Sync makes the written data durable, or only starts to if the flusher allows it. Without
// SyncWrites it syncs only the first batch: in a new log, that batch lists the members.
func (f *walFile) Sync() error {
	if !f.fs.sync && f.metadataSynced.Load() {
		return nil
	}
	if f.metadataSynced.Load() {
		sync := func() error { return f.fs.flush.syncData(f.File, f.wrote.Load()) }
		if f.fs.flush.async {
			f.fs.flush.begin(f.fs.batch(), sync, f.fs.ended)
			return nil
		}
		return sync()
	}
	failpoint.Hit("raftlog.sync")
	if err := f.File.Sync(); err != nil {
		return err
	}
	if err := filesys.Sync(f.dir); err != nil {
		return err
	}
	if err := inService(f.File, f.wrote.Load()); err != nil {
		return err
	}
	f.metadataSynced.Store(true)
	return nil
}

// syncData makes the content of a file durable. written is the offset of the last write.
func (f *Flusher) syncData(file *os.File, written int64) error {
	begin := time.Now()
	defer func() { f.lastSync.Store(int64(time.Since(begin))) }()
	if gate := f.Gate.Load(); gate != nil {
		(*gate)()
	}
	failpoint.Hit("raftlog.sync")
	return errors.Join(fdatasync(file), inService(file, written))
}

// inService fails if the file system has shut down. On Linux a sync in progress at
// that moment can return success although its data is lost (xfs and ext4, seen with
// 6.18); a read fails then. The byte it reads was just written, so this costs no
// device access. xfs shuts down by itself after an I/O error. It is not known whether the
// read also fails after ext4 aborts its journal.
func inService(f *os.File, written int64) error {
	var b [1]byte
	if _, err := f.ReadAt(b[:], written); err != nil {
		return fmt.Errorf("syncing %s: reading it after the sync: %w", f.Name(), err)
	}
	return nil
}
