package kvdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// An os.Root follows the links that stay within it, such as one to .git. A folder is an open
// directory whose methods take the name of one entry, and follow no link. Each system has its own.

var (
	errNotDir  = errors.New("a link or a file is in the place of a directory")
	errNotFile = errors.New("it is not a regular file")
)

// attributes describes an entry of a folder.
type attributes struct {
	size     int64
	modified int64 // in nanoseconds since 1970
	mode     fs.FileMode
}

func attributesOf(info fs.FileInfo) attributes {
	return attributes{info.Size(), info.ModTime().UnixNano(), info.Mode()} //nolint:forbidigo // a date
}

// cursor keeps the directories of one path open. So a walk through sorted names opens each
// directory once, however deep it is.
type cursor struct {
	root *folder
	// enter opens the directory base in parent. name is its path below root.
	enter func(parent *folder, base, name string) (*folder, error)
	path  []openDir
}

type openDir struct {
	*folder
	name string
}

func newCursor(root *folder) *cursor {
	enter := func(parent *folder, base, _ string) (*folder, error) { return parent.child(base) }
	return &cursor{root: root, enter: enter}
}

// at returns the directory with a relative name. It is valid until the next call.
func (c *cursor) at(name string) (*folder, error) {
	dir, next := c.root, 0 // name[next:] is below dir
	for len(c.path) > 0 {
		last := c.path[len(c.path)-1]
		if name == last.name || isBelow(name, last.name) {
			dir, next = last.folder, len(last.name)+1
			break
		}
		last.close()
		c.path = c.path[:len(c.path)-1]
	}
	for name != "." && next < len(name) {
		base, _, _ := strings.Cut(name[next:], "/")
		next += len(base) + 1
		child, err := c.enter(dir, base, name[:next-1])
		if err != nil {
			return nil, err
		}
		dir = child
		c.path = append(c.path, openDir{child, name[:next-1]})
	}
	return dir, nil
}

// close closes all directories but the root. The cursor stays usable.
func (c *cursor) close() { _, _ = c.at(".") }

// room returns memory for the content of a file, which must be regular and have at most limit
// bytes. It uses buffer if that is large enough.
func (a attributes) room(limit int64, buffer []byte) ([]byte, error) {
	if !a.mode.IsRegular() {
		return nil, errNotFile
	}
	if a.size > limit {
		return nil, fmt.Errorf("it has more than %d bytes", limit)
	}
	return slices.Grow(buffer[:0], int(a.size))[:a.size], nil
}

// removeAll removes an entry of dir, and everything below it.
func removeAll(dir *folder, name string) error {
	child, err := dir.child(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return dir.remove(name, !errors.Is(err, errNotDir))
	}
	entries, err := child.list()
	for _, entry := range entries {
		err = cmp.Or(err, removeAll(child, entry.Name()))
	}
	child.close()
	return cmp.Or(err, dir.remove(name, true))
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
