package kvdir

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"strconv"

	"golang.org/x/sync/errgroup"
)

const (
	// parallelSyncs is the number of files that are synced at once. A file system commits
	// concurrent syncs together.
	parallelSyncs = 32
	// manySyncs is the number of syncs that one sync of the file system replaces, where that is
	// safe. It also waits for the writes of other programs, so it does not pay for a few files.
	manySyncs = 256
)

// createFlags open only a file that does not exist yet, so nothing is written through a link.
const createFlags = os.O_WRONLY | os.O_CREATE | os.O_EXCL

// stagedEntry is an entry of stagingDir: one file, or a new directory with everything below it.
type stagedEntry struct {
	temporary string   // its name there
	name      string   // its final name
	files     []string // the final names of its files
	dirs      []string // the paths of its directories in stagingDir, each after its parent
}

// stager writes the entries of stagingDir.
type stager struct {
	*commit
	dirs *cursor // in stagingDir; it creates the directories that it enters
	// syncs syncs each file. It is nil if the file system is synced instead.
	syncs *errgroup.Group
}

// stage writes all new files and directories to stagingDir, and makes them durable.
func (c *commit) stage(ctx context.Context) error {
	files := len(c.creates) + len(c.replaces)
	if files == 0 {
		return nil
	}
	err := c.meta.mkdir(stagingDir, 0o700)
	if err == nil {
		c.staging, err = c.meta.child(stagingDir)
	}
	if err != nil {
		return c.failure("writing", path.Join(metaDir, stagingDir), err)
	}
	s := &stager{commit: c, dirs: &cursor{root: c.staging}}
	s.dirs.enter = s.makeDir
	if files >= manySyncs && c.staging.localDevice() != 0 {
		if err := s.writeAll(ctx); err != nil {
			return err
		}
		return cmp.Or(s.writeFailure(c.staging.syncFileSystem()), ctx.Err())
	}
	s.syncs, ctx = errgroup.WithContext(ctx)
	s.syncs.SetLimit(parallelSyncs)
	err = s.writeAll(ctx)
	if err := cmp.Or(s.writeFailure(s.syncs.Wait()), err); err != nil {
		return err
	}
	return s.writeFailure(c.inStagedDirs((*folder).sync))
}

// writeFailure omits the name of the file, so that each attempt on a full disk has the same error.
func (s *stager) writeFailure(err error) error {
	if err == nil {
		return nil
	}
	return s.failure("writing to", ".", err)
}

func (s *stager) writeAll(ctx context.Context) error {
	defer s.dirs.close()
	for _, name := range s.creates {
		top := s.firstMissing(name)
		if len(s.additions) == 0 || s.lastAddition().name != top {
			s.additions = append(s.additions, s.newEntry(top))
		}
		if err := cmp.Or(s.write(s.lastAddition(), name), ctx.Err()); err != nil {
			return err
		}
	}
	for _, name := range s.replaces {
		entry := s.newEntry(name)
		if err := cmp.Or(s.write(&entry, name), ctx.Err()); err != nil {
			return err
		}
		s.replacements = append(s.replacements, entry)
	}
	return nil
}

// firstMissing returns the highest directory of a new file that does not exist, or else the file.
func (s *stager) firstMissing(name string) string {
	for parent := range parents(name) {
		if !s.foundDirs[parent] {
			return parent
		}
	}
	return name
}

func (s *stager) newEntry(name string) stagedEntry {
	return stagedEntry{temporary: strconv.Itoa(len(s.additions) + len(s.replacements)), name: name}
}

func (s *stager) lastAddition() *stagedEntry { return &s.additions[len(s.additions)-1] }

// write adds a file to an entry. Within a new directory it skips a file that cannot have its name.
func (s *stager) write(entry *stagedEntry, name string) error {
	dirName, base := split(entry.temporary + name[len(entry.name):])
	dir, err := s.dirs.at(dirName)
	var file *os.File
	if err == nil {
		file, err = dir.openFile(base, createFlags, s.options.Mode)
	}
	if errors.Is(err, fs.ErrExist) {
		err = errNameTaken
	}
	switch {
	case err == nil:
		entry.files = append(entry.files, name)
		return s.writeFailure(s.fill(file, name))
	case entry.name != name && isNameError(err):
		s.skipped[name] = withoutPath(err)
		return nil
	case dir == nil:
		return s.failure("creating", entry.name, err)
	default:
		return s.writeFailure(err)
	}
}

// fill writes and closes a new file.
func (s *stager) fill(file *os.File, name string) error {
	value := s.wanted[name]
	_, err := file.Write(value)
	if err == nil {
		var written attributes
		written, err = addMode(file, s.options.Mode)
		s.remember(name, written, value)
	}
	if err != nil || s.syncs == nil {
		return cmp.Or(err, file.Close())
	}
	s.syncs.Go(func() error { return cmp.Or(file.Sync(), file.Close()) })
	return nil
}

// makeDir is called once for each directory, because the names are sorted.
func (s *stager) makeDir(parent *folder, base, name string) (*folder, error) {
	if err := parent.mkdir(base, s.options.dirMode()); err != nil {
		return nil, err
	}
	dir, err := parent.child(base)
	if err != nil {
		return nil, err
	}
	dir.addMode(s.options.dirMode())
	entry := s.lastAddition()
	entry.dirs = append(entry.dirs, name)
	return dir, nil
}

// inStagedDirs calls fn with each new directory in stagingDir.
func (c *commit) inStagedDirs(fn func(*folder) error) error {
	dirs := newCursor(c.staging)
	defer dirs.close()
	for _, entry := range c.additions {
		for _, name := range entry.dirs {
			dir, err := dirs.at(name)
			if err == nil {
				err = fn(dir)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *commit) discardStaged() {
	if c.staging != nil {
		c.staging.close()
	}
	_ = removeAll(c.meta, stagingDir) // the next stage fails if it still exists
}

// addMode adds permission bits, regardless of the umask, and describes the result. It does nothing
// if the file has another owner, or its file system has no modes.
func addMode(file *os.File, bits fs.FileMode) (attributes, error) {
	info, err := file.Stat()
	if err == nil && info.Mode()&bits != bits && file.Chmod(info.Mode()|bits) == nil {
		info, err = file.Stat()
	}
	if err != nil {
		return attributes{}, err
	}
	return attributesOf(info), nil
}
