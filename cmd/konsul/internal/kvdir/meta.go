package kvdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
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
	// baseFile has the Base. Older releases wrote none.
	baseFile = "base"
	// ownedFile exists once a pull with Prune has left only the files of keys.
	ownedFile = "owned"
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
const maxMetaSize = 1 << 30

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
	file, err := d.replaceMeta(name, []byte(content))
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		return d.failure("writing", path.Join(metaDir, name), err)
	}
	return nil
}

// replaceMeta atomically replaces a file in metaDir, and returns it still open.
func (d *Dir) replaceMeta(name string, content []byte) (*os.File, error) {
	const temporary = "temporary"
	_ = d.meta.remove(temporary, false) // openFile fails if it still exists
	file, err := d.meta.openFile(temporary, createFlags, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = file.Write(content)
	_, errMode := addMode(file, 0o600)
	err = cmp.Or(err, errMode, file.Sync())
	if err == nil {
		err = cmp.Or(d.meta.rename(temporary, d.meta, name), d.meta.sync())
	}
	if err != nil {
		_ = file.Close()
		_ = d.meta.remove(temporary, false)
		return nil, err
	}
	return file, nil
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
		var file *os.File
		file, err = d.replaceMeta(name, nil)
		if err == nil {
			err = file.Close()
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
	// Base is nil after a pull of an older release, and after an interrupted first pull.
	Base Base

	origin string
}

// Exists reports whether a pull has written the directory.
func (m Metadata) Exists() bool { return m.origin != "" || m.Base != nil || m.Incomplete }

// IsFrom reports whether the files are from a prefix of a cluster.
func (m Metadata) IsFrom(cluster, prefix string) bool { return m.origin == originOf(cluster, prefix) }

func originOf(cluster, prefix string) string { return fmt.Sprintf("%s %q\n", cluster, prefix) }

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
	lines, errTTLs := d.readMeta(ttlFile)
	origin, errOrigin := d.readMeta(originFile)
	base, errBase := d.readBase()
	if err := cmp.Or(errTTLs, errOrigin, errBase); err != nil {
		return Metadata{}, err
	}
	ttls, err := parseTTLs(lines)
	if err != nil {
		return Metadata{}, d.failure("reading", path.Join(metaDir, ttlFile), err)
	}
	return Metadata{Incomplete: d.hasMark(incompleteFile), TTLs: ttls, Base: base, origin: origin}, nil
}

func parseTTLs(lines string) (map[string]time.Duration, error) {
	ttls := map[string]time.Duration{}
	for line := range strings.Lines(lines) {
		var seconds uint32
		var name string
		if _, err := fmt.Sscanf(line, ttlFormat, &seconds, &name); err != nil {
			return nil, err
		}
		ttls[name] = time.Duration(seconds) * time.Second
	}
	return ttls, nil
}
