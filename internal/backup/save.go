package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/atomicfile"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/writeback"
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
func DefaultName(h snapshot.Header) string { return name(defaultPrefix, h) }

func name(prefix string, h snapshot.Header) string {
	s := fmt.Sprintf("%s%s-%d", prefix, time.Unix(0, h.CreatedAt).UTC().Format(timeLayout), h.Index)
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
	// prefix begins a default name; "" = defaultPrefix.
	prefix string
}

// of returns the name of a backup. From the second try on, a default name gets a number.
func (n Name) of(h snapshot.Header, try int) string {
	if n.Path != "" {
		return n.Path
	}
	s := name(cmp.Or(n.prefix, defaultPrefix), h)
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
	// In the top directory: the default name is known only after writing.
	f, err := atomicfile.Create(root)
	if err != nil {
		return saved, fmt.Errorf("making backup: %w", err)
	}
	defer f.Close() // synced and placed, or discarded
	failpoint.Hit("backup.after-create")
	w := Seal(d.whileRoom(writeback.NewWriter(f.File)), d.keys)
	if saved.Header, saved.Footer, err = stream(w); err != nil {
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
		err := d.place(root, f, saved.Name, as.Replace)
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

// place durably gives the finished file its name.
func (d *Dir) place(root *os.Root, f *atomicfile.File, name string, replace bool) error {
	if info, err := root.Lstat(name); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%w: it is there and not a file", ErrBadPath)
	}
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return fmt.Errorf("%w: %w", ErrBadPath, err)
	}
	switch err := f.Place(name, replace); {
	case errors.Is(err, fs.ErrExist):
		return ErrExists
	case err != nil:
		return fmt.Errorf("%w: %w", ErrBadPath, err)
	}
	failpoint.Hit("backup.after-rename")
	return atomicfile.SyncDirs(root, name)
}

// CheckPlace checks, before a backup is streamed, whether its name is available. Errors:
// ErrBadPath, ErrExists.
func (d *Dir) CheckPlace(as Name) error {
	name := as.Path
	if name == "" {
		return nil
	}
	// A client's backup under a scheduled name would count towards backup.keep, and the
	// schedule would remove an older backup for it.
	if strings.HasPrefix(name, scheduledPrefix) {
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
		return fmt.Errorf("%w: %s is there and not a file", ErrBadPath, d.Shown(name))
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
			return fmt.Errorf("%w: %s is a link to nothing inside", ErrBadPath, d.Shown(dir))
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
		log.Warn("removing unfinished backups", "dir", d.path, "error", err)
	}
}

// SaveScheduled saves a backup for the schedule and then removes the oldest scheduled backups
// of the same cluster until keep are left; 0 keeps all. A failed removal does not undo the
// backup.
func (d *Dir) SaveScheduled(stream Stream, keep int, log hclog.Logger) (Saved, error) {
	saved, err := d.Save(stream, Name{prefix: scheduledPrefix})
	if err != nil {
		return saved, err
	}
	if err := d.prune(saved, keep, log); err != nil {
		log.Warn("removing old scheduled backups", "error", err)
	}
	return saved, nil
}

// prune removes scheduled backups of the cluster that saved belongs to, the oldest first and
// never saved itself. A backup that is newer than saved was made while a clock was ahead; its
// age is unknown, so it is removed first. Backups under other names or of other clusters are
// never removed: a new cluster may use the directory of a lost one.
//
// Files whose header cannot be read also stay, for example because their key is no longer in
// the key file: they may belong to another cluster. The log names them.
func (d *Dir) prune(saved Saved, keep int, log hclog.Logger) error {
	if keep <= 0 {
		return nil
	}
	all, unread, err := d.scheduled(saved.Header.ClusterID)
	if err != nil {
		return err
	}
	if n := len(unread); n > 0 {
		log.Warn("retention keeps scheduled backups that cannot be read: `konsul backup inspect FILE` shows the cause, such as a missing key or an old format",
			"dir", d.Shown(scheduledDir), "count", n, "names", unread[:min(n, maxNamed)])
	}
	all = slices.DeleteFunc(all, func(i Info) bool { return i.Name == saved.Name })
	future := func(i Info) bool { return i.Header.CreatedAt > saved.Header.CreatedAt }
	slices.SortStableFunc(all, func(a, b Info) int {
		switch fa, fb := future(a), future(b); {
		case fa == fb:
			return 0 // in the order of the list
		case fa:
			return -1
		}
		return 1
	})
	for _, old := range all[:max(len(all)-(keep-1), 0)] {
		if err := d.Remove(old.Name); err != nil {
			return err
		}
	}
	return nil
}

// LastScheduled returns the time of a cluster's newest scheduled backup that is not after now;
// zero if there is none.
func (d *Dir) LastScheduled(cluster string, now time.Time) (time.Time, error) {
	all, _, err := d.scheduled(cluster)
	if err != nil {
		return time.Time{}, err
	}
	var last time.Time
	for _, i := range all {
		if at := time.Unix(0, i.Header.CreatedAt); at.After(last) && !at.After(now) {
			last = at
		}
	}
	return last, nil
}

// maxNamed bounds the number of names in one line of the log.
const maxNamed = 20

// scheduled lists the backups that a cluster's schedule has saved, however many other files
// there are, and the files with scheduled names that cannot be read.
func (d *Dir) scheduled(cluster string) (all []Info, unread []string, err error) {
	all, err = d.list(scheduledDir, math.MaxInt, func(name string, _ error) {
		if strings.HasPrefix(name, scheduledPrefix) {
			unread = append(unread, path.Base(name))
		}
	})
	return slices.DeleteFunc(all, func(i Info) bool {
		return !strings.HasPrefix(i.Name, scheduledPrefix) || i.Header.ClusterID != cluster
	}), unread, err
}

func sortInfos(infos []Info) {
	slices.SortStableFunc(infos, func(a, b Info) int {
		return cmp.Or(cmp.Compare(a.Header.CreatedAt, b.Header.CreatedAt), strings.Compare(a.Name, b.Name))
	})
}
