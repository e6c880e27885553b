// Package atomicfile writes large files atomically. A file is written under a hidden name in the
// top directory and then renamed. If the process is killed, the next Sweep removes the hidden file.
package atomicfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
)

const (
	prefix = ".konsul-"
	suffix = ".tmp"
)

// Hidden reports whether a name, without its directory, is that of an unfinished file.
func Hidden(name string) bool { return strings.HasPrefix(name, prefix) }

// File is a file that does not have its final name yet.
type File struct {
	*os.File
	root      *os.Root
	hidden    string
	committed bool
}

// maxTries bounds how often Create starts again because a Sweep has taken its file.
const maxTries = 100

var errSwept = errors.New("another process removes the new files")

// Create creates a file that only its owner can access, in the top directory of root.
func Create(root *os.Root) (f *File, err error) {
	for range maxTries {
		f, err = create(root)
		if !errors.Is(err, errSwept) {
			break
		}
	}
	return f, err
}

// create returns errSwept if a Sweep has found the file before it was locked.
func create(root *os.Root) (*File, error) {
	name := prefix + rand.Text() + suffix
	f, err := root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("creating a file in %s: %w", root.Name(), err)
	}
	err = lock(f) // shows Sweep that the file is being written
	if err == nil {
		_, err = root.Lstat(name)
	}
	if errors.Is(err, syscall.EWOULDBLOCK) || errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(fmt.Errorf("creating a file in %s: %w", root.Name(), errSwept), f.Close())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("locking %s: %w", name, err), f.Close(), root.Remove(name))
	}
	return &File{File: f, root: root, hidden: name}, nil
}

// Commit gives the file its name. If the name exists, Commit replaces that file or, if replace is
// false, returns fs.ErrExist. The caller has synced the file; the name is durable after
// SyncDirs.
func (f *File) Commit(name string, replace bool) error {
	if !replace {
		err := f.root.Link(f.hidden, name)
		switch {
		case err == nil:
			f.committed = true
			return f.root.Remove(f.hidden)
		case errors.Is(err, fs.ErrExist):
			return err
		}
		// Without hard links the check and the renaming are two steps.
		if _, err := f.root.Lstat(name); err == nil {
			return &fs.PathError{Op: "place", Path: name, Err: fs.ErrExist}
		}
	}
	if err := f.root.Rename(f.hidden, name); err != nil {
		return err
	}
	f.committed = true
	return nil
}

// Close closes the file and removes it if it was not committed.
func (f *File) Close() error {
	err := f.File.Close()
	if f.committed || errors.Is(err, fs.ErrClosed) {
		return err
	}
	return errors.Join(err, f.root.Remove(f.hidden))
}

// SyncDirs makes the names of a file and of its parent directories durable.
func SyncDirs(root *os.Root, name string) error {
	for dir := path.Dir(name); ; dir = path.Dir(dir) {
		if err := syncDir(root, dir); err != nil {
			return fmt.Errorf("syncing %s: %w", dir, err)
		}
		if dir == "." {
			return nil
		}
	}
}

// Sweep removes the unfinished files of killed processes from the top directory of root and
// returns their names. Other processes may be writing at the same time.
func Sweep(root *os.Root) (removed []string, err error) {
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		name := e.Name()
		if !e.Type().IsRegular() || !Hidden(name) || !strings.HasSuffix(name, suffix) {
			continue
		}
		release, abandoned := claim(root, name)
		if !abandoned {
			continue
		}
		switch gone := root.Remove(name); {
		case gone == nil:
			removed = append(removed, name)
		case !errors.Is(gone, fs.ErrNotExist):
			err = errors.Join(err, gone)
		}
		release()
	}
	return removed, err
}
