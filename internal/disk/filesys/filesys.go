// Package filesys has file system functions that the standard library lacks: free space, disk
// usage, file locks, and syncing of files and directories.
package filesys

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrLocked means that another process, or another part of this one, holds the lock.
var ErrLocked = errors.New("already locked")

// Lock locks the file at path, and creates it if necessary. Closing the result or the end of the
// process releases the lock. It returns ErrLocked if the file is locked.
func Lock(path string) (io.Closer, error) {
	return openLocked(path, os.O_CREATE|os.O_RDWR|syscall.O_NOFOLLOW)
}

// LockDir is Lock for an existing directory.
func LockDir(path string) (io.Closer, error) { return openLocked(path, os.O_RDONLY) }

func openLocked(path string, flags int) (io.Closer, error) {
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = ErrLocked
		}
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: path, Err: err}, f.Close())
	}
	return lockedFile{f}, nil
}

type lockedFile struct{ file *os.File }

// Close unlocks the file and closes it. Closing alone would not be enough: a child process shares
// all open files between its fork and its exec, and would keep the lock meanwhile.
func (l lockedFile) Close() error {
	err := syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN)
	return errors.Join(os.NewSyscallError("flock", err), l.file.Close())
}

// Sync makes a file durable, or the names in a directory.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// IsFull reports whether err means that the disk has no space, inodes or quota left.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// maxUsageFiles bounds the files that Usage reads, because a backup directory may contain any
// number.
const maxUsageFiles = 10_000

// Usage returns the disk usage of the files in and below dir, in bytes. Unreadable files, and
// those after the first 10,000, are not counted. An empty dir takes 0.
func Usage(dir string) (size int64) {
	if dir == "" {
		return 0
	}
	files := 0
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil //nolint:nilerr // a file may be removed meanwhile
		}
		files++
		if files > maxUsageFiles {
			return filepath.SkipAll
		}
		if info, err := d.Info(); err == nil && info.Mode().IsRegular() {
			size += FileUsage(info)
		}
		return nil
	})
	return size
}

// ReadWritten is os.ReadFile for a preallocated file. It omits the zeros at the end that were never
// written, if the file system reports them as a hole.
func ReadWritten(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for end := int64(0); ; {
		start, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // no data follows
			b := make([]byte, end)
			_, err = f.ReadAt(b, 0)
			return b, err
		}
		if err == nil {
			end, err = f.Seek(start, unix.SEEK_HOLE)
		}
		if err != nil || end <= start { // the file system does not report holes
			return os.ReadFile(path)
		}
	}
}
