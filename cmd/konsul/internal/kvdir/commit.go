package kvdir

import (
	"errors"
	"io/fs"
	"maps"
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
	dirs    *cursor // in the directory
	staging *folder
	// The staged entries for the creates and for the replaces.
	additions, replacements []stagedEntry

	added        []*stagedEntry  // the additions that are in place, in order
	touched      map[string]bool // the directories whose entries have changed
	deletedFiles int
}

// run adds the new entries first. Their names need disk space, and they can be taken back.
func (c *commit) run() error {
	if c.wire.intact() {
		err := c.inStagedDirs(func(dir *folder) error {
			c.wire.cover(dir)
			return nil
		})
		if err != nil {
			c.wire.disarm()
		}
	}
	blocked, err := c.addAll(c.additions)
	if err != nil {
		c.takeBack()
		return err
	}
	for _, file := range c.replacements {
		// A link is replaced, and its target is not.
		replace := func(dir *folder, base string) error { return c.staging.rename(file.temporary, dir, base) }
		if err := c.change(file.name, replace); err != nil {
			return c.failure("replacing", file.name, err)
		}
		c.written++
	}
	if err := c.prune(); err != nil {
		return err
	}
	// A deleted entry may have had the name, as when a key has become a folder.
	if _, err := c.addAll(blocked); err != nil {
		return err
	}
	return c.syncTouched()
}

// addAll skips and returns the entries that cannot have their names.
func (c *commit) addAll(entries []stagedEntry) (blocked []stagedEntry, _ error) {
	for i, entry := range entries {
		if len(entry.files) == 0 {
			continue // all are skipped
		}
		switch err := c.add(entry); {
		case err == nil:
			c.added = append(c.added, &entries[i])
			c.written += len(entry.files)
			for _, name := range entry.files {
				delete(c.skipped, name)
			}
		case isNameError(err):
			blocked = append(blocked, entry)
			for _, name := range entry.files {
				c.skipped[name] = withoutPath(err)
			}
		default:
			return nil, c.failure("creating", entry.name, err)
		}
	}
	return blocked, nil
}

// add places an entry that the scan has not found. If its name exists nevertheless, the file system
// may treat two names as one, such as "db" and "DB". The file of the other key then stays.
func (c *commit) add(entry stagedEntry) error {
	return c.change(entry.name, func(dir *folder, base string) error {
		if c.staging.renameIfFree(entry.temporary, dir, base) {
			return nil
		}
		if _, err := dir.lstat(base); err == nil {
			return errNameTaken
		}
		return c.staging.rename(entry.temporary, dir, base)
	})
}

// takeBack removes the added entries.
func (c *commit) takeBack() {
	for _, entry := range c.added {
		for _, name := range entry.files {
			if c.remove(name, false) == nil {
				c.written--
			}
		}
		for _, staged := range slices.Backward(entry.dirs) {
			_ = c.remove(entry.name+staged[len(entry.temporary):], true)
		}
	}
}

// change calls fn with the directory of an entry, and the entry's name in it.
func (c *commit) change(name string, fn func(dir *folder, base string) error) error {
	dirName, base := split(name)
	dir, err := c.dirs.at(dirName)
	if err == nil {
		err = fn(dir, base)
	}
	if err == nil {
		c.touched[dirName] = true
		c.wire.expect()
	}
	return err
}

func (c *commit) remove(name string, isDir bool) error {
	err := c.change(name, func(dir *folder, base string) error { return dir.remove(base, isDir) })
	if err == nil {
		delete(c.touched, name)
	}
	return err
}

// prune deletes the planned files, and then the empty directories.
func (c *commit) prune() error {
	if !c.options.Prune {
		return nil
	}
	for _, name := range c.deletes {
		if err := c.remove(name, false); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c.failure("deleting", name, err)
		}
		c.deletedFiles++
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(c.prunableDirs()))) {
		if !c.folders[name] {
			_ = c.remove(name, true) // it stays if it still has entries
		}
	}
	return nil
}

// syncTouched makes the changed names durable. A directory may be on another file system.
func (c *commit) syncTouched() error {
	var device uint64
	if len(c.touched) >= manySyncs {
		device = c.root.localDevice()
	}
	if device != 0 {
		if err := c.root.syncFileSystem(); err != nil {
			return c.failure("syncing", ".", err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.touched)) {
		dir, err := c.dirs.at(name)
		if err == nil && (device == 0 || dir.localDevice() != device) {
			err = dir.sync()
		}
		if err != nil {
			return c.failure("syncing", name, err)
		}
	}
	return nil
}
