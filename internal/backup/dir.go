// Package backup manages backup files in a directory or an S3 bucket: it writes them atomically and
// on a schedule, lists them, finds and checks their chains, and removes old ones. Package snapshot
// implements their content. internal/backup/DESIGN.md has the rules.
package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"unicode"

	"github.com/neogan74/konsul/internal/disk/atomicfile"
	"github.com/neogan74/konsul/internal/security/encryption"
)

var (
	// ErrBadPath means that a name does not refer to a file in the backup directory. It is
	// wrapped with the reason.
	ErrBadPath = errors.New("not a usable path for a backup")
	// ErrNotFound means that there is no such backup.
	ErrNotFound = errors.New("no such backup")
	// ErrExists means that a file has the name and that replacing it was not requested.
	ErrExists = errors.New("a file of this name exists")
)

// maxName bounds a name, in bytes.
const maxName = 1024

// Dir is a backup directory. It never reads or writes outside of it, whatever the names are. It
// is safe for concurrent use, and several processes may share one directory.
type Dir struct {
	path       string // as configured
	abs        string
	keys       *encryption.FileKeys   // nil = not encrypted
	checkSpace func(dir string) error // nil = no check
}

// New returns a Dir for a path, which need not exist yet.
func New(path string) (*Dir, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("backup directory: %w", err)
	}
	return &Dir{path: strings.TrimSuffix(path, "/"), abs: abs}, nil
}

// Shown returns the name of a file for display: below the path as it was configured.
func (d *Dir) Shown(name string) string { return d.path + "/" + name }

// Resolve converts a path given by a user to a name inside the directory. The path can be
// relative to the directory ("a.snap"), begin with the directory as configured or with its last
// element ("./backups/a.snap", wherever the directory backups is), or be absolute. The error is
// ErrBadPath.
func (d *Dir) Resolve(path string) (string, error) {
	bad := func(why string) (string, error) {
		return "", fmt.Errorf("%w in %s: %q %s", ErrBadPath, d.path, path, why)
	}
	switch {
	case path == "":
		return bad("is empty")
	case len(path) > maxName:
		return "", fmt.Errorf("%w: a name of %d bytes, at most %d", ErrBadPath, len(path), maxName)
	case strings.ContainsFunc(path, unicode.IsControl):
		return bad("contains a control character")
	}
	for part := range strings.SplitSeq(path, "/") {
		if part == ".." {
			return bad("contains a .. element")
		}
	}
	clean := filepath.Clean(path)
	inside := clean
	if filepath.IsAbs(clean) {
		var ok bool
		inside, ok = strings.CutPrefix(clean, d.abs+"/")
		if !ok {
			return bad("lies elsewhere; use a path in that directory, or change persistence.backup_dir")
		}
	} else {
		for _, dir := range []string{filepath.Clean(d.path), filepath.Base(d.abs)} {
			if rest, ok := strings.CutPrefix(clean, dir+"/"); ok {
				inside = rest
				break
			}
		}
	}
	isRoot := inside == "." || clean == d.abs || clean == filepath.Clean(d.path)
	switch {
	case isRoot || strings.HasSuffix(path, "/"):
		return bad("is a directory")
	case !filepath.IsLocal(inside):
		return bad("lies elsewhere")
	case atomicfile.Hidden(filepath.Base(inside)):
		return bad("is the name of an unfinished backup")
	}
	return inside, nil
}

// root opens the directory; create makes it if necessary. Files are opened through the os.Root, so
// that no symbolic link leads outside, whenever it was created.
func (d *Dir) root(create bool) (*os.Root, error) {
	if create {
		if err := atomicfile.MakeDir(d.abs); err != nil {
			return nil, fmt.Errorf("making the backup directory: %w", err)
		}
	}
	root, err := os.OpenRoot(d.abs)
	if err != nil {
		return nil, fmt.Errorf("opening the backup directory: %w", err)
	}
	return root, nil
}

// Open opens a backup for reading, by a path for Resolve. Errors: ErrBadPath, ErrNotFound.
func (d *Dir) Open(path string) (*os.File, error) {
	name, err := d.Resolve(path)
	if err != nil {
		return nil, err
	}
	root, err := d.root(false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s", ErrNotFound, d.Shown(name))
	}
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return d.open(root, name)
}

// open opens a regular file and nothing else. O_NONBLOCK keeps it from blocking on a pipe.
func (d *Dir) open(root *os.Root, name string) (*os.File, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil, fmt.Errorf("%w: %s", ErrNotFound, d.Shown(name))
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("opening backup %s: %w", d.Shown(name), err)
	case err != nil: // mostly a symbolic link that leads outside
		return nil, fmt.Errorf("%w: %s: %w", ErrBadPath, d.Shown(name), err)
	}
	info, err := f.Stat()
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("opening backup %s: %w", d.Shown(name), err)
	}
	if !info.Mode().IsRegular() {
		_ = f.Close()
		return nil, fmt.Errorf("%w: %s is not a file", ErrBadPath, d.Shown(name))
	}
	return f, nil
}

// Remove removes a backup, by its name in the directory.
func (d *Dir) Remove(name string) error {
	root, err := d.root(false)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.Remove(name); err != nil {
		return fmt.Errorf("removing backup %s: %w", d.Shown(name), err)
	}
	return nil
}

// Locate resolves a path for an engine: inside dir if it is set, otherwise anywhere. The error
// is ErrBadPath.
func Locate(dir, path string) (*Dir, string, error) {
	if dir == "" {
		if path == "" || strings.HasSuffix(path, "/") {
			return nil, "", fmt.Errorf("%w: %q is not the name of a file", ErrBadPath, path)
		}
		dir, path = filepath.Dir(path), filepath.Base(path)
	}
	d, err := New(dir)
	if err != nil {
		return nil, "", err
	}
	name, err := d.Resolve(path)
	return d, name, err
}
