package kvdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// metaDir is in the top of the directory. No key can have its name, and `kv apply` makes no keys of
// its files.
const metaDir = ".konsul-pull"

// The entries of metaDir.
const (
	lockFile   = "lock"
	stagingDir = "staging"
	// originFile has the id of the cluster and the prefix from which the files are.
	originFile = "origin"
	// ttlFile has a line in ttlFormat for each file whose key expires.
	ttlFile   = "ttls"
	ttlFormat = "%d %q\n" // seconds and name
	// pendingFile exists from the start of a change until ClearPending.
	pendingFile = "pending"
	// incompleteFile exists while a key may lack its file.
	incompleteFile = "incomplete"
	// ignoreFile keeps metaDir out of git, where it would affect every later `kv apply`.
	ignoreFile = ".gitignore"
)

// maxMetaSize bounds a file in metaDir when it is read.
const maxMetaSize = 256 << 20

func (d *Dir) metaPath(name string) string { return filepath.Join(d.path, metaDir, name) }

// readMeta returns the content of a file in metaDir; "" if it does not exist.
func (d *Dir) readMeta(name string) (string, error) {
	content, _, err := d.meta.readFile(name, maxMetaSize, nil)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", d.failure("reading", path.Join(metaDir, name), err)
	}
	return string(content), nil
}

// writeMeta atomically replaces a file in metaDir, unless it has this content.
func (d *Dir) writeMeta(name, content string) error {
	old, err := d.readMeta(name)
	if err != nil || old == content {
		return err
	}
	const temporary = "temporary"
	_ = d.meta.remove(temporary, false) // createMeta fails if it still exists
	err = d.createMeta(temporary, content)
	if err == nil {
		err = d.meta.rename(temporary, d.meta, name)
	}
	if err == nil {
		err = d.meta.sync()
	}
	if err != nil {
		return d.failure("writing", path.Join(metaDir, name), err)
	}
	return nil
}

func (d *Dir) createMeta(name, content string) error {
	file, err := d.meta.openFile(name, createFlags, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(content)
	_, errMode := addMode(file, 0o600)
	return cmp.Or(err, errMode, file.Sync(), file.Close())
}

func (d *Dir) hasMark(name string) bool {
	_, err := d.meta.lstat(name)
	return err == nil
}

// setMark creates or removes an empty file in metaDir. Only the creation is synced, because an
// outdated mark errs on the safe side.
func (d *Dir) setMark(name string, exists bool) (err error) {
	switch {
	case exists == d.hasMark(name):
	case exists:
		err = d.createMeta(name, "")
		if err == nil {
			err = d.meta.sync()
		}
	default:
		err = d.meta.remove(name, false)
	}
	if err != nil {
		return d.failure("writing", path.Join(metaDir, name), err)
	}
	return nil
}

// ClearPending records that the caller has acted on all changes. Call it after a successful Sync.
func (d *Dir) ClearPending() error { return d.setMark(pendingFile, false) }

// recordTTL sets the TTL that a key has left; 0 = none.
func (u *update) recordTTL(name string, left time.Duration) {
	seconds := int64((left + time.Second - 1) / time.Second)
	u.ttlsChanged = u.ttlsChanged || seconds != u.ttls[name]
	if seconds > 0 {
		u.ttls[name] = seconds
	} else {
		delete(u.ttls, name)
	}
}

// ttlLines returns the content of ttlFile.
func (u *update) ttlLines() string {
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(u.ttls)) {
		fmt.Fprintf(&lines, ttlFormat, u.ttls[name], name)
	}
	return lines.String()
}

// Metadata is what the files of a pulled directory cannot tell `kv apply`.
type Metadata struct {
	// Incomplete reports that some keys may have no file.
	Incomplete bool
	// TTLs has the TTLs that the keys had left, by the names of their files.
	TTLs map[string]time.Duration
}

// ReadMetadata returns the Metadata of a directory. It is zero if no pull has written there.
func ReadMetadata(dir string) (Metadata, error) {
	root, err := openFolder(dir)
	d := &Dir{path: dir, root: root}
	if err != nil {
		return Metadata{}, d.failure("reading", ".", err)
	}
	defer d.Close()
	d.meta, err = root.child(metaDir)
	if errors.Is(err, fs.ErrNotExist) {
		return Metadata{}, nil
	}
	if err != nil {
		return Metadata{}, d.failure("reading", metaDir, err)
	}
	lines, err := d.readMeta(ttlFile)
	if err != nil {
		return Metadata{}, err
	}
	m := Metadata{Incomplete: d.hasMark(incompleteFile), TTLs: map[string]time.Duration{}}
	for line := range strings.Lines(lines) {
		var seconds uint32
		var name string
		if _, err := fmt.Sscanf(line, ttlFormat, &seconds, &name); err != nil {
			return Metadata{}, d.failure("reading", path.Join(metaDir, ttlFile), err)
		}
		m.TTLs[name] = time.Duration(seconds) * time.Second
	}
	return m, nil
}
