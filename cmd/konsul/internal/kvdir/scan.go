package kvdir

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"io/fs"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client"
)

// stamp describes a file whose content is known. As git does, we assume that a file with the same
// size, time and mode has not changed.
type stamp struct {
	attributes
	hash uint64 // of the content
}

// remember records the stamp of a file for the next Sync.
func (d *Dir) remember(name string, file attributes, content []byte) {
	if d.options.Follow {
		d.stamps[name] = stamp{file, maphash.Bytes(d.seed, content)}
	}
}

// forgetStaged drops the stamps of the new files, because some may not have reached their places.
func (u *update) forgetStaged() {
	for _, name := range slices.Concat(u.creates, u.replaces) {
		delete(u.stamps, name)
	}
}

// scan lists the directory, except for the names that start with a dot, and follows no link.
func (u *update) scan(ctx context.Context) error {
	u.found = make(map[string]bool, len(u.wanted))
	u.foundDirs = map[string]bool{}
	u.scannedAll = true
	maps.DeleteFunc(u.stamps, func(name string, _ stamp) bool {
		_, isWanted := u.wanted[name]
		return !isWanted
	})
	u.wire.disarm()
	if u.options.Follow && u.isLarge() {
		u.wire.arm()
	}
	return u.scanDir(ctx, u.root, ".")
}

func (u *update) scanDir(ctx context.Context, dir *folder, dirName string) error {
	// It removes no permission, because the directory may have other uses.
	if u.folders[dirName] {
		dir.addMode(u.options.dirMode())
	}
	u.wire.cover(dir)
	entries, err := dir.list()
	if err != nil {
		return u.failure("reading", dirName, err)
	}
	// The files were created in this order, so their inodes are neighbours on the disk.
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	for _, entry := range entries {
		name := entry.Name()
		if dirName != "." {
			name = dirName + "/" + name
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case strings.HasPrefix(entry.Name(), "."):
		case entry.IsDir():
			if err := u.scanChild(ctx, dir, entry.Name(), name); err != nil {
				return err
			}
		default:
			u.found[name] = entry.Type().IsRegular() && u.isCurrent(dir, entry.Name(), name)
		}
	}
	return nil
}

func (u *update) scanChild(ctx context.Context, parent *folder, base, name string) error {
	dir, err := parent.child(base)
	if errors.Is(err, fs.ErrPermission) {
		return nil // as for lost+found; a key below it is skipped when its file is created
	}
	if err != nil {
		return u.failure("reading", name, err)
	}
	defer dir.close()
	u.foundDirs[name] = true
	return u.scanDir(ctx, dir, name)
}

// scanChanged is chooseNames and scan for only some keys; the files of the others must be current.
// It reports false if a key may concern another one, as "db" and "db/host" do.
func (u *update) scanChanged(keys map[string]bool) bool {
	u.wanted, u.skipped = map[string][]byte{}, maps.Clone(u.invalid)
	u.found, u.foundDirs = map[string]bool{}, map[string]bool{}
	dirs := &cursor{root: u.root, enter: func(parent *folder, base, name string) (*folder, error) {
		dir, err := parent.child(base)
		if err == nil {
			u.foundDirs[name] = true
		}
		return dir, err
	}}
	defer dirs.close()
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		name := strings.TrimPrefix(key, u.options.Prefix)
		delete(u.skipped, name)
		delete(u.folderKeys, name)
		delete(u.stamps, name)
		entry, exists := u.state.Entries[key]
		u.recordTTL(name, entry.ExpiresIn)
		if exists {
			u.choose(name, entry.Value)
		}
		if u.checkName(name) == nil && !u.scanName(dirs, name) {
			return false
		}
	}
	u.invalid = maps.Clone(u.skipped)
	u.findFolders()
	return true
}

// scanName looks for one file. It reports false if a key or an entry is in its way.
func (u *update) scanName(dirs *cursor, name string) bool {
	for parent := range parents(name) {
		if u.hasKey(parent) {
			return false
		}
	}
	dirName, base := split(name)
	dir, err := dirs.at(dirName)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	file, err := dir.lstat(base)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	u.found[name] = file.mode.IsRegular() && u.isCurrent(dir, base, name)
	return !file.mode.IsDir()
}

// isCurrent reports whether a regular file in dir has the wanted content and mode. It also
// finds the edited files.
func (u *update) isCurrent(dir *folder, base, name string) bool {
	value, hasKey := u.wanted[name]
	if !hasKey {
		u.checkStale(dir, base, name)
		return false
	}
	if known, isKnown := u.stamps[name]; isKnown {
		file, err := dir.lstat(base)
		if err == nil && known == (stamp{file, maphash.Bytes(u.seed, value)}) {
			return true
		}
	}
	content, file, err := dir.readFile(base, client.MaxValueLen, u.buffer)
	if err == nil {
		u.buffer = content
	}
	if err != nil || !bytes.Equal(content, value) {
		if u.keepsEdits() && (err != nil || HashOf(content) != u.base[name]) {
			u.edited[name] = true
		}
		return false
	}
	if file.mode != u.options.Mode && runtime.GOOS != "windows" {
		return false
	}
	u.remember(name, file, value)
	return true
}
