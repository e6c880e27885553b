package kvdir

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

func lock(file *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(file.Fd()), flags, 0, 1, 0, &windows.Overlapped{})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrBusy
	}
	return err
}

// Closing the file releases its lock.
func unlock(*os.File) {}

// folder is an open directory; see nofollow.go. It compares what it has opened with the entry of
// that name.
type folder struct{ root *os.Root }

func openFolder(path string) (*folder, error) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	return &folder{root}, nil
}

func (f *folder) child(name string) (*folder, error) {
	named, err := f.root.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !named.IsDir() {
		return nil, errNotDir
	}
	dir, err := f.root.OpenRoot(name)
	if err != nil {
		return nil, err
	}
	opened, err := dir.Stat(".")
	if err != nil || !os.SameFile(named, opened) {
		_ = dir.Close()
		return nil, errNotDir
	}
	return &folder{dir}, nil
}

func (f *folder) close() { _ = f.root.Close() }

func (f *folder) openFile(name string, flags int, mode fs.FileMode) (*os.File, error) {
	file, err := f.root.OpenFile(name, flags, mode)
	if err != nil || flags&os.O_EXCL != 0 {
		return file, err
	}
	named, errNamed := f.root.Lstat(name)
	opened, errOpened := file.Stat()
	if errNamed != nil || errOpened != nil || !os.SameFile(named, opened) {
		_ = file.Close()
		return nil, errNotFile
	}
	return file, nil
}

// readFile returns the content of a file; see attributes.room.
func (f *folder) readFile(name string, limit int64, buffer []byte) ([]byte, attributes, error) {
	file, err := f.openFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, attributes{}, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, attributes{}, err
	}
	content, err := attributesOf(info).room(limit, buffer)
	if err == nil {
		_, err = io.ReadFull(file, content)
	}
	return content, attributesOf(info), err
}

func (f *folder) list() ([]fs.DirEntry, error) { return fs.ReadDir(f.root.FS(), ".") }

func (f *folder) lstat(name string) (attributes, error) {
	info, err := f.root.Lstat(name)
	if err != nil {
		return attributes{}, err
	}
	return attributesOf(info), nil
}

func (f *folder) mkdir(name string, mode fs.FileMode) error { return f.root.Mkdir(name, mode) }

func (f *folder) remove(name string, _ bool) error { return f.root.Remove(name) }

// Windows does not let an open directory be replaced, so its path is safe to use.
func (f *folder) rename(name string, to *folder, newName string) error {
	return os.Rename(filepath.Join(f.root.Name(), name), filepath.Join(to.root.Name(), newName))
}

// Directories have no modes, and a name becomes durable with its file.
func (*folder) addMode(fs.FileMode) {}
func (*folder) sync() error         { return nil }
