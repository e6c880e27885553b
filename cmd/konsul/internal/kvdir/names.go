package kvdir

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"runtime"
	"strings"
)

const (
	// MaxDepth is the most directories on the path of a file. `kv apply` reads as many.
	MaxDepth = 64
	// maxName and maxPath are the limits of Linux, in bytes. Programs could not open a longer path.
	maxName = 255
	maxPath = 4095
)

var (
	errEmptyName = errors.New("it has a value and ends with a slash, or has two slashes in a row")
	errDotName   = errors.New("a part of it starts with a dot")
	errCharacter = errors.New("it has a character that a file name cannot have")
	errLongName  = fmt.Errorf("a part of it has more than %d bytes", maxName)
	errLongPath  = fmt.Errorf("its path has more than %d bytes or %d directories", maxPath, MaxDepth)
	errIsFolder  = errors.New("it is also the directory of other keys")
	errBelowFile = errors.New("its directory is also a key")
)

// checkName returns why a name cannot be the path of a file.
func (d *Dir) checkName(name string) error {
	if len(d.path)+len("/")+len(name) > maxPath || strings.Count(name, "/") > MaxDepth {
		return errLongPath
	}
	for part := range strings.SplitSeq(name, "/") {
		switch {
		case part == "":
			return errEmptyName
		case part[0] == '.':
			return errDotName
		case len(part) > maxName:
			return errLongName
		case strings.Contains(part, "\x00"):
			return errCharacter
		}
	}
	if runtime.GOOS == "windows" {
		if _, err := filepath.Localize(name); err != nil {
			return errCharacter
		}
	}
	return nil
}

// parents yields the directories of a name: "a" and "a/b" for "a/b/c".
func parents(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range len(name) {
			if name[i] == '/' && !yield(name[:i]) {
				return
			}
		}
	}
}

// split returns the directory of a name, which is "." at the top, and the rest.
func split(name string) (dir, base string) {
	dir, base, isNested := strings.CutLast(name, "/")
	if !isNested {
		return ".", name
	}
	return dir, base
}

func isBelow(name, dir string) bool {
	return len(name) > len(dir) && name[len(dir)] == '/' && strings.HasPrefix(name, dir)
}

// chooseNames divides the keys into wanted and skipped ones.
func (u *update) chooseNames() {
	u.wanted = make(map[string][]byte, len(u.state.Entries))
	u.skipped, u.folderKeys = map[string]error{}, map[string]bool{}
	u.ttls, u.ttlsChanged = map[string]int64{}, true
	for key, entry := range u.state.Entries {
		name := strings.TrimPrefix(key, u.options.Prefix)
		u.recordTTL(name, entry.ExpiresIn)
		u.choose(name, entry.Value)
	}
	u.invalid = maps.Clone(u.skipped)
	u.findFolders()
	for name := range u.folders {
		if _, isFile := u.wanted[name]; isFile {
			u.resolveConflicts()
			u.findFolders()
			return
		}
	}
}

// IsFolderKey reports whether a key only stands for a folder, as those of Consul's console do. Such
// a key needs no file.
func IsFolderKey(key string, value []byte) bool {
	return len(value) == 0 && strings.HasSuffix(key, "/")
}

func (u *update) choose(name string, value []byte) {
	if IsFolderKey(u.options.Prefix+name, value) {
		u.folderKeys[name] = true
		return
	}
	if err := u.checkName(name); err != nil {
		u.skipped[name] = err
	} else {
		u.wanted[name] = value
	}
}

func (u *update) findFolders() {
	u.folders = map[string]bool{".": true}
	for name := range u.wanted {
		for dir, _ := split(name); !u.folders[dir]; dir, _ = split(dir) {
			u.folders[dir] = true
		}
	}
}

// resolveConflicts decides between keys such as "db" and "db/host". The older one gets the name, so
// that a new key cannot displace the files of another writer.
func (u *update) resolveConflicts() {
	oldestBelow := map[string]uint64{} // by directory, the lowest CreateIndex of its keys
	for name := range u.wanted {
		created := u.state.Entries[u.options.Prefix+name].CreateIndex
		for parent := range parents(name) {
			if oldest, seen := oldestBelow[parent]; !seen || created < oldest {
				oldestBelow[parent] = created
			}
		}
	}
	for name, oldest := range oldestBelow {
		entry, isKey := u.state.Entries[u.options.Prefix+name]
		if isKey && oldest <= entry.CreateIndex {
			u.skip(name, errIsFolder)
		}
	}
	for name := range u.wanted {
		for parent := range parents(name) {
			if _, isFile := u.wanted[parent]; isFile {
				u.skip(name, errBelowFile)
				break
			}
		}
	}
}

func (u *update) skip(name string, reason error) {
	delete(u.wanted, name)
	u.skipped[name] = reason
}
