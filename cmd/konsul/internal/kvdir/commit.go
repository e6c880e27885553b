package kvdir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"syscall"
)

var errNameTaken = errors.New("another file or directory has its name, perhaps in another case of letters")

// nameErrors are the errors that concern one path. Others, such as a full disk, stop the commit.
var nameErrors = []error{
	errNameTaken, errNotDir, fs.ErrPermission,
	syscall.ENAMETOOLONG, syscall.EILSEQ, syscall.EINVAL, syscall.EMLINK, syscall.EXDEV,
}

func isNameError(err error) bool {
	return slices.ContainsFunc(nameErrors, func(target error) bool { return errors.Is(err, target) })
}

// commit moves the files of an update into place.
type commit struct {
	*update
	staging *os.Root
	staged  []stagedFile // for the creates, and then for the replaces

	created      []string        // the new files and directories, in order
	touched      map[string]bool // the directories whose entries have changed
	deletedFiles int
}

// run creates the new files first. Their names need disk space, and they can be removed again.
func (c *commit) run() error {
	creates, replaces := c.staged[:len(c.creates)], c.staged[len(c.creates):]
	blocked, err := c.createAll(creates)
	if err != nil {
		c.removeCreated()
		return err
	}
	for _, file := range replaces {
		if err := c.place(file); err != nil {
			return c.failure("replacing", file.name, err)
		}
	}
	if err := c.prune(); err != nil {
		return err
	}
	// A deleted entry may have had the name, as when a key has become a folder.
	if _, err := c.createAll(blocked); err != nil {
		return err
	}
	return c.syncTouched()
}

// createAll skips and returns the files that cannot have their names.
func (c *commit) createAll(files []stagedFile) (blocked []stagedFile, _ error) {
	for _, file := range files {
		switch err := c.create(file); {
		case err == nil:
			delete(c.skipped, file.name)
		case isNameError(err):
			c.skipped[file.name] = withoutPath(err)
			blocked = append(blocked, file)
		default:
			return nil, c.failure("creating", file.name, err)
		}
	}
	return blocked, nil
}

// create places a file that the scan has not found. If its name exists nevertheless, the file
// system may treat two names as one, such as "db" and "DB". The file of the other key then stays.
func (c *commit) create(file stagedFile) error {
	for parent := range parents(file.name) {
		if err := c.makeDir(parent); err != nil {
			return err
		}
	}
	err := c.change(file.name, func(dir *os.Root, base string) error {
		if _, err := dir.Lstat(base); err == nil {
			return errNameTaken
		}
		return c.move(file, dir)
	})
	if err == nil {
		c.created = append(c.created, file.name)
	}
	return err
}

func (c *commit) makeDir(name string) error {
	if c.foundDirs[name] {
		return nil
	}
	err := c.change(name, func(dir *os.Root, base string) error { return dir.Mkdir(base, c.options.dirMode()) })
	if errors.Is(err, fs.ErrExist) {
		return errNameTaken
	}
	if err != nil {
		return err
	}
	c.foundDirs[name] = true
	c.created = append(c.created, name)
	return inDir(c.root, name, func(dir *os.Root) error {
		c.addDirMode(dir)
		return nil
	})
}

// place replaces the entry with the file's name. A link is replaced, and its target is not.
func (c *commit) place(file stagedFile) error {
	return c.change(file.name, func(dir *os.Root, _ string) error { return c.move(file, dir) })
}

func (c *commit) move(file stagedFile, dir *os.Root) error {
	if err := rename(c.staging, file.temporary, dir, path.Base(file.name)); err != nil {
		return err
	}
	c.stamps[file.name] = file.stamp
	c.written++
	return nil
}

// change calls fn with the directory of an entry, and the entry's name in it.
func (c *commit) change(name string, fn func(dir *os.Root, base string) error) error {
	err := inDir(c.root, path.Dir(name), func(dir *os.Root) error { return fn(dir, path.Base(name)) })
	if err == nil {
		c.touched[path.Dir(name)] = true
	}
	return err
}

func (c *commit) remove(name string) error {
	err := c.change(name, (*os.Root).Remove)
	if err == nil {
		delete(c.touched, name)
		delete(c.foundDirs, name)
	}
	return err
}

func (c *commit) removeCreated() {
	for _, name := range slices.Backward(c.created) {
		isFile := !c.foundDirs[name]
		err := c.remove(name)
		if err == nil && isFile {
			c.written--
		}
	}
}

// prune deletes the planned files, and then the empty directories.
func (c *commit) prune() error {
	if !c.options.Prune {
		return nil
	}
	for _, name := range c.deletes {
		if err := c.remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c.failure("deleting", name, err)
		}
		c.deletedFiles++
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(c.foundDirs))) {
		if !c.folders[name] {
			_ = c.remove(name) // it stays if it still has entries
		}
	}
	return nil
}

func (c *commit) syncTouched() error {
	for name := range c.touched {
		if err := inDir(c.root, name, syncDir); err != nil {
			return c.failure("syncing", name, err)
		}
	}
	return nil
}
