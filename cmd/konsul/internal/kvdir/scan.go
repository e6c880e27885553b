package kvdir

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"io/fs"
	"os"
	"path"
	"runtime"
	"strings"
	"time"
)

// stamp describes a file whose content is known. As git does, we assume that a file with the same
// size, time and mode has not changed.
type stamp struct {
	size     int64
	modified time.Time
	mode     fs.FileMode
	hash     uint64 // of the content
}

func (d *Dir) stampOf(info fs.FileInfo, content []byte) stamp {
	return stamp{info.Size(), info.ModTime().UTC(), info.Mode(), maphash.Bytes(d.seed, content)}
}

// scan lists the directory, except for the names that start with a dot, and follows no link.
func (u *update) scan(ctx context.Context) error {
	u.found = make(map[string]bool, len(u.wanted))
	u.foundDirs = map[string]bool{}
	for name := range u.stamps {
		if _, isWanted := u.wanted[name]; !isWanted {
			delete(u.stamps, name)
		}
	}
	return u.scanDir(ctx, u.root, ".")
}

func (u *update) scanDir(ctx context.Context, dir *os.Root, dirName string) error {
	if u.folders[dirName] {
		u.addDirMode(dir)
	}
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return u.failure("reading", dirName, err)
	}
	for _, entry := range entries {
		name := path.Join(dirName, entry.Name())
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case strings.HasPrefix(entry.Name(), "."):
		case entry.IsDir():
			if err := u.scanChild(ctx, dir, name); err != nil {
				return err
			}
		default:
			u.found[name] = u.isCurrent(dir, entry, name)
		}
	}
	return nil
}

func (u *update) scanChild(ctx context.Context, parent *os.Root, name string) error {
	dir, err := openChild(parent, path.Base(name))
	if errors.Is(err, fs.ErrPermission) {
		return nil // as for lost+found; a key below it is skipped when its file is created
	}
	if err != nil {
		return u.failure("reading", name, err)
	}
	defer dir.Close()
	u.foundDirs[name] = true
	return u.scanDir(ctx, dir, name)
}

// isCurrent reports whether an entry of dir is a regular file with the wanted content and mode.
func (u *update) isCurrent(dir *os.Root, entry fs.DirEntry, name string) bool {
	value, hasKey := u.wanted[name]
	info, err := entry.Info()
	if !hasKey || err != nil || !info.Mode().IsRegular() || info.Size() != int64(len(value)) {
		return false
	}
	wanted := u.stampOf(info, value)
	if u.stamps[name] == wanted {
		return true
	}
	if info.Mode() != u.options.Mode && runtime.GOOS != "windows" {
		return false
	}
	content, err := readFile(dir, entry.Name(), int64(len(value)))
	if err != nil || !bytes.Equal(content, value) {
		return false
	}
	u.stamps[name] = wanted
	return true
}

// addDirMode gives a directory the permissions that the readers of the files need. It removes none,
// because the directory may have other uses.
func (d *Dir) addDirMode(dir *os.Root) {
	file, err := dir.Open(".")
	if err != nil {
		return // the next access reports it
	}
	defer file.Close()
	addMode(file, d.options.dirMode())
}

// addMode adds permission bits, regardless of the umask. It does nothing if the file has another
// owner, or its file system has no modes.
func addMode(file *os.File, bits fs.FileMode) {
	info, err := file.Stat()
	if err == nil && info.Mode()&bits != bits {
		_ = file.Chmod(info.Mode() | bits)
	}
}
