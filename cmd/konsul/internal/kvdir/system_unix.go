//go:build unix

package kvdir

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// lock returns ErrBusy if the file is locked. The end of the process releases the lock.
func lock(file *os.File) error {
	err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrBusy
	}
	return err
}

// unlock precedes Close, because a child process shares the lock between its fork and its exec.
func unlock(file *os.File) { _ = unix.Flock(int(file.Fd()), unix.LOCK_UN) }

// folder is an open directory; see nofollow.go.
type folder struct {
	file *os.File
	fd   int // of file
}

// openFolder opens a path that the user has chosen, so it follows links.
func openFolder(path string) (*folder, error) { return openFolderAt(unix.AT_FDCWD, path, 0) }

func (f *folder) child(name string) (*folder, error) {
	dir, err := openFolderAt(f.fd, name, unix.O_NOFOLLOW)
	if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil, errNotDir
	}
	return dir, err
}

func openFolderAt(parent int, name string, flags int) (*folder, error) {
	fd, err := openAt(parent, name, flags|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return &folder{os.NewFile(uintptr(fd), name), fd}, nil
}

func openAt(parent int, name string, flags int, mode fs.FileMode) (fd int, err error) {
	err = uninterrupted(func() error {
		fd, err = unix.Openat(parent, name, flags|unix.O_CLOEXEC, uint32(mode))
		return err
	})
	return fd, err
}

// uninterrupted repeats a system call that a signal has ended, as happens on network file systems.
func uninterrupted(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func (f *folder) close() { _ = f.file.Close() }

func (f *folder) openFile(name string, flags int, mode fs.FileMode) (*os.File, error) {
	fd, err := openAt(f.fd, name, flags|unix.O_NOFOLLOW, mode)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// readFile returns the content of a file; see attributes.room. An os.File would add a third to the
// cost of a small file.
func (f *folder) readFile(name string, limit int64, buffer []byte) ([]byte, attributes, error) {
	const flags = unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_NOCTTY // it may be a FIFO by now
	fd, err := openAt(f.fd, name, flags|noAccessTime, 0)
	if errors.Is(err, unix.EPERM) { // the file has another owner
		fd, err = openAt(f.fd, name, flags, 0)
	}
	if err != nil {
		return nil, attributes{}, err
	}
	defer func() { _ = unix.Close(fd) }()
	var stat unix.Stat_t
	if err := uninterrupted(func() error { return unix.Fstat(fd, &stat) }); err != nil {
		return nil, attributes{}, err
	}
	file := attributesOfStat(&stat)
	content, err := file.room(limit, buffer)
	if err == nil {
		_, err = io.ReadFull(descriptor(fd), content)
	}
	return content, file, err
}

// descriptor is an open file as an io.Reader.
type descriptor int

func (d descriptor) Read(p []byte) (n int, err error) {
	err = uninterrupted(func() error {
		n, err = unix.Read(int(d), p)
		return err
	})
	if n <= 0 {
		return 0, cmp.Or(err, io.EOF)
	}
	return n, nil
}

// list returns the entries in no order. Only their names and types are valid.
func (f *folder) list() ([]fs.DirEntry, error) {
	if _, err := f.file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return f.file.ReadDir(-1)
}

func (f *folder) lstat(name string) (attributes, error) {
	var stat unix.Stat_t
	err := uninterrupted(func() error { return unix.Fstatat(f.fd, name, &stat, unix.AT_SYMLINK_NOFOLLOW) })
	return attributesOfStat(&stat), err
}

// attributesOfStat calls everything irregular but a directory and a file without special bits.
func attributesOfStat(stat *unix.Stat_t) attributes {
	mode := fs.FileMode(stat.Mode) & fs.ModePerm
	if stat.Mode&unix.S_IFMT == unix.S_IFDIR {
		mode |= fs.ModeDir
	} else if stat.Mode&^0o777 != unix.S_IFREG {
		mode |= fs.ModeIrregular
	}
	return attributes{stat.Size, stat.Mtim.Nano(), mode}
}

func (f *folder) mkdir(name string, mode fs.FileMode) error {
	return uninterrupted(func() error { return unix.Mkdirat(f.fd, name, uint32(mode)) })
}

func (f *folder) remove(name string, isDir bool) error {
	flags := 0
	if isDir {
		flags = unix.AT_REMOVEDIR
	}
	return uninterrupted(func() error { return unix.Unlinkat(f.fd, name, flags) })
}

// rename moves an entry to another folder, and replaces an entry with the new name.
func (f *folder) rename(name string, to *folder, newName string) error {
	return uninterrupted(func() error { return unix.Renameat(f.fd, name, to.fd, newName) })
}

func (f *folder) addMode(bits fs.FileMode) { _, _ = addMode(f.file, bits) }

// sync makes the names in the folder durable.
func (f *folder) sync() error { return f.file.Sync() }
