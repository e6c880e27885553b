package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/disk/atomicfile"
	"github.com/neogan74/konsul/internal/disk/writeback"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/snapshot"
)

const (
	// timeLayout is the time in a name: it sorts, and needs no quoting.
	timeLayout = "20060102T150405Z"
	extension  = ".snap"
	// scheduledPrefix begins the names of the backups that a schedule saves and prunes.
	scheduledDir    = "scheduled"
	scheduledPrefix = scheduledDir + "/" + defaultPrefix
	defaultPrefix   = "konsul-"
)

// DefaultName returns the name of a backup for which none is given.
func DefaultName(h snapshot.Header) string {
	s := fmt.Sprintf("%s%s-%d", defaultPrefix, time.Unix(0, h.CreatedAt).UTC().Format(timeLayout), h.Index)
	if h.Since > 0 {
		s += fmt.Sprintf("-since-%d", h.Since)
	}
	return s + extension
}

// Stream writes a backup to w and returns its header and footer.
type Stream func(w io.Writer) (snapshot.Header, snapshot.Footer, error)

// Saved is a backup that is on disk.
type Saved struct {
	// Name is below the directory, with slashes.
	Name   string
	Header snapshot.Header
	Footer snapshot.Footer
}

// Name is the requested name of a backup.
type Name struct {
	// Path is below the directory, with slashes; "" = DefaultName.
	Path string
	// Replace allows replacing a file that has the name. Otherwise the error is ErrExists.
	Replace bool
}

// of returns the name of a backup. From the second try on, a default name gets a number.
func (n Name) of(h snapshot.Header, try int) string {
	if n.Path != "" {
		return n.Path
	}
	s := DefaultName(h)
	if try > 1 {
		s = fmt.Sprintf("%s-%d%s", strings.TrimSuffix(s, extension), try, extension)
	}
	return s
}

// Save writes a backup to a temporary file, syncs it and then renames it: after a crash there
// is the old file or the new one, complete. It creates missing directories. Errors: ErrExists,
// ErrBadPath.
func (d *Dir) Save(stream Stream, as Name) (saved Saved, err error) {
	root, err := d.root(true)
	if err != nil {
		return saved, err
	}
	defer root.Close()
	// The temporary file is in the top directory, because the default name is known only after
	// writing.
	f, err := atomicfile.Create(root)
	if err != nil {
		return saved, fmt.Errorf("making backup: %w", err)
	}
	defer f.Close() // the file is synced and committed, or discarded
	failpoint.Hit("backup.after-create")
	w := Seal(d.withSpaceCheck(writeback.NewWriter(f.File)), d.keys)
	saved.Header, saved.Footer, err = stream(w)
	if err != nil {
		return saved, fmt.Errorf("writing backup: %w", err)
	}
	if err := w.Close(); err != nil {
		return saved, fmt.Errorf("writing backup: %w", err)
	}
	failpoint.Hit("backup.after-stream")
	if err := f.Sync(); err != nil {
		return saved, fmt.Errorf("syncing backup: %w", err)
	}
	failpoint.Hit("backup.after-sync")
	for try := 1; ; try++ {
		saved.Name = as.of(saved.Header, try)
		err := d.commit(root, f, saved.Name, as.Replace)
		switch {
		case err == nil:
			return saved, nil
		case as.Path == "" && errors.Is(err, ErrExists) && try < maxSameName:
		default:
			return saved, fmt.Errorf("naming backup %s: %w", d.Shown(saved.Name), err)
		}
	}
}

// maxSameName bounds the number of backups with the same index and second.
const maxSameName = 1000

// commit durably gives the finished file its name.
func (d *Dir) commit(root *os.Root, f *atomicfile.File, name string, replace bool) error {
	if info, err := root.Lstat(name); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%w: it exists and is not a regular file", ErrBadPath)
	}
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return fmt.Errorf("%w: %w", ErrBadPath, err)
	}
	switch err := f.Commit(name, replace); {
	case errors.Is(err, fs.ErrExist):
		return ErrExists
	case err != nil:
		return fmt.Errorf("%w: %w", ErrBadPath, err)
	}
	failpoint.Hit("backup.after-rename")
	return atomicfile.SyncDirs(root, name)
}

// CheckAvailable checks, before a backup is streamed, whether its name is available. Errors:
// ErrBadPath, ErrExists.
func (d *Dir) CheckAvailable(as Name) error {
	name := as.Path
	if name == "" {
		return nil
	}
	// A client's backup under a scheduled name would count towards backup.keep, and the
	// schedule would remove an older backup for it.
	if strings.HasPrefix(name, scheduledPrefix) || scheduledPattern.MatchString(path.Base(name)) {
		return fmt.Errorf("%w: %s is a name for scheduled backups, choose another", ErrBadPath, d.Shown(name))
	}
	root, err := d.root(true)
	if err != nil {
		return err
	}
	defer root.Close()
	info, err := root.Lstat(name)
	switch {
	case err == nil && !info.Mode().IsRegular():
		return fmt.Errorf("%w: %s exists and is not a regular file", ErrBadPath, d.Shown(name))
	case err == nil && !as.Replace:
		return fmt.Errorf("%w: %s", ErrExists, d.Shown(name))
	case err == nil:
		return nil
	}
	// The deepest existing ancestor must be a directory inside the root.
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		info, err := root.Stat(dir)
		switch {
		case err == nil && !info.IsDir():
			return fmt.Errorf("%w: %s is not a directory", ErrBadPath, d.Shown(dir))
		case err == nil:
			return nil
		case !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%w: %s: %w", ErrBadPath, d.Shown(dir), err)
		}
		if info, err := root.Lstat(dir); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return fmt.Errorf("%w: %s is a symbolic link without a target in the directory", ErrBadPath, d.Shown(dir))
		}
	}
	return nil
}

// Sweep removes unfinished backups of killed processes. Other processes may be saving at the
// same time.
func (d *Dir) Sweep(log hclog.Logger) {
	root, err := d.root(false)
	if err != nil {
		return // no directory, nothing to sweep
	}
	defer root.Close()
	removed, err := atomicfile.Sweep(root)
	if len(removed) > 0 {
		log.Info("removed unfinished backups", "dir", d.path, "names", removed)
	}
	if err != nil {
		log.Warn("cannot remove unfinished backups", "dir", d.path, "error", err)
	}
}
