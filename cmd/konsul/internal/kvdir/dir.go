// Package kvdir keeps a directory equal to the keys of a prefix, for `konsul kv pull`. The names of
// keys are untrusted, and so are the entries of the directory.
// cmd/konsul/internal/kvdir/DESIGN.md has the invariants.
package kvdir

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/client"
)

// ErrBusy means that another Dir, usually in another process, uses the directory.
var ErrBusy = errors.New("another `konsul kv pull` uses this directory; stop it, or choose another directory")

// Options say how keys become files.
type Options struct {
	// Prefix begins every key, and ends with a slash. The rest of a key is the path of its file.
	Prefix string
	// Prune deletes the files that have no key.
	Prune bool
	// Overwrite also replaces and deletes the files that are not as a pull has written them.
	Overwrite bool
	// Mode has the permission bits of the files. Whoever may read them may also list and enter the
	// directories.
	Mode fs.FileMode
	// TrackPending records each change in the directory until the caller calls ClearPending.
	TrackPending bool
	// Follow makes each Sync remember what lets the next one do less.
	Follow bool
}

// dirMode returns the permission bits that the directories need.
func (o Options) dirMode() fs.FileMode {
	read := o.Mode & 0o444
	return 0o700 | read | read>>2
}

// Dir is a directory with a copy of a prefix. It is not safe for concurrent use.
type Dir struct {
	options Options
	path    string // absolute
	client  *client.Client

	// The directory, its metaDir and the lock in that are nil until the first Sync.
	root, meta *folder
	lock       *os.File

	// base is the content of baseFile while the directory is open.
	base       Base
	baseWriter baseWriter
	failed     bool // the last Sync

	// stamps describes the files whose content is known, so that Sync need not read them again.
	stamps map[string]stamp
	seed   maphash.Seed
	// deleted has the files whose keys the cluster has confirmed to be absent.
	deleted map[string]bool

	// state has all keys, as of the last Sync. ttls has their TTLs in seconds, and invalid the
	// errors of checkName, both by name.
	state   client.PrefixState
	ttls    map[string]int64
	invalid map[string]error
	// folderKeys has the names of the keys for which IsFolderKey holds.
	folderKeys map[string]bool
	// wire is intact only if each key of state has its file or is invalid, and no other program
	// has changed the directory since.
	wire tripwire
}

// New returns the Dir at a path, and does not access it yet. The client has the token with which
// the states are read.
func New(path string, c *client.Client, o Options) (*Dir, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	return &Dir{options: o, path: absolute, client: c, stamps: map[string]stamp{}, seed: maphash.MakeSeed()}, nil
}

// open creates and locks the directory. It does so again if the directory has been replaced.
func (d *Dir) open() error {
	if d.holdsLock() {
		return nil
	}
	d.Close()
	if err := d.openLocked(); err != nil {
		d.Close()
		return fmt.Errorf("opening %s: %w", d.path, err)
	}
	return nil
}

func (d *Dir) holdsLock() bool {
	if d.lock == nil {
		return false
	}
	held, errHeld := d.lock.Stat()
	named, errNamed := os.Lstat(d.metaPath(lockFile))
	return errHeld == nil && errNamed == nil && os.SameFile(held, named)
}

func (d *Dir) openLocked() (err error) {
	if err := os.MkdirAll(d.path, d.options.dirMode()); err != nil {
		return err
	}
	d.root, err = openFolder(d.path)
	if err != nil {
		return err
	}
	if err := d.root.mkdir(metaDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	d.meta, err = d.root.child(metaDir)
	if err != nil {
		return fmt.Errorf("%s: %w", metaDir, err)
	}
	d.lock, err = d.meta.openFile(lockFile, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := lock(d.lock); err != nil {
		return err
	}
	d.base, err = d.readBase()
	if err != nil {
		return err
	}
	return removeAll(d.meta, stagingDir) // a killed process may have left it
}

// Close releases the directory. Sync has synced all files, so an error here could lose nothing.
func (d *Dir) Close() {
	d.baseWriter.close()
	if d.lock != nil {
		unlock(d.lock)
		_ = d.lock.Close()
	}
	for _, dir := range []*folder{d.meta, d.root} {
		if dir != nil {
			dir.close()
		}
	}
	d.wire.disarm()
	d.root, d.meta, d.lock = nil, nil, nil
}

// Sync makes the directory equal to a state, as far as the names of the keys allow. It creates and
// locks the directory, or returns ErrBusy. The state may have only the changes since the previous
// one, even if that Sync has failed. Dir keeps and modifies the entries.
//
// If the disk is full or the context ends, Sync returns an error and the files are as before. After
// other errors, some files may be new. Every file is complete at all times.
func (d *Dir) Sync(ctx context.Context, state client.PrefixState) (Result, error) {
	d.state.Merge(state)
	err := d.open()
	if err == nil && d.failed {
		d.baseWriter.close()
		d.base, err = d.readBase() // it finds the files that the failed commit has written
	}
	if err != nil {
		return Result{}, err
	}
	u := &update{Dir: d, changed: state.Changed}
	err = u.plan(ctx)
	if err == nil {
		err = u.write(ctx)
	}
	d.failed = err != nil
	if d.failed || u.doubt != "" || len(u.foreign) > 0 || len(u.skipped) > len(d.invalid) {
		d.wire.disarm()
		u.forgetStaged()
	}
	if err != nil {
		return Result{}, err
	}
	d.wire.intact() // reads the own events, or the kernel would merge an equal foreign one into the last
	return u.result(), nil
}
