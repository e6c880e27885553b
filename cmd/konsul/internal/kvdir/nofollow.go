package kvdir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// An os.Root follows the links that stay within it, such as one to .git. The functions in this file
// follow none: they compare what they have opened with the entry of that name.

var (
	errNotDir  = errors.New("a link or a file is in the place of a directory")
	errNotFile = errors.New("it is not a regular file")
)

// openChild opens a directory in parent.
func openChild(parent *os.Root, name string) (*os.Root, error) {
	named, err := parent.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !named.IsDir() {
		return nil, errNotDir
	}
	dir, err := parent.OpenRoot(name + "/.") // without the dot, it would block on a FIFO
	if err != nil {
		return nil, err
	}
	opened, err := dir.Stat(".")
	if err != nil || !os.SameFile(named, opened) {
		_ = dir.Close()
		return nil, errNotDir
	}
	return dir, nil
}

// inDir calls fn with the directory that has a relative name.
func inDir(root *os.Root, name string, fn func(*os.Root) error) error {
	if name == "." {
		return fn(root)
	}
	first, rest, hasMore := strings.Cut(name, "/")
	if !hasMore {
		rest = "."
	}
	child, err := openChild(root, first)
	if err != nil {
		return err
	}
	defer child.Close()
	return inDir(child, rest, fn)
}

// readFile returns the content of a regular file in dir, which must have at most limit bytes.
func readFile(dir *os.Root, name string, limit int64) ([]byte, error) {
	named, err := dir.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !named.Mode().IsRegular() {
		return nil, errNotFile
	}
	file, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a FIFO by now
	if err != nil {
		return nil, err
	}
	defer file.Close()
	opened, err := file.Stat()
	if err != nil || !opened.Mode().IsRegular() || !os.SameFile(named, opened) {
		return nil, errNotFile
	}
	if opened.Size() > limit {
		return nil, fmt.Errorf("it has more than %d bytes", limit)
	}
	return io.ReadAll(io.LimitReader(file, limit))
}

// failure returns an error with the quoted path, because a name may have control characters.
func (d *Dir) failure(action, name string, err error) error {
	return fmt.Errorf("%s %q: %w", action, filepath.Join(d.path, name), withoutPath(err))
}

func withoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.Err
	}
	return err
}
