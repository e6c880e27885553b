package kvdir

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// maxNamed bounds the keys that Result.Problems names.
const maxNamed = 100

// alwaysScanned is the number of keys up to which each Sync compares all files. That takes a few
// milliseconds, and also finds the edits that a tripwire misses.
const alwaysScanned = 1000

var (
	errStaleFolder = errors.New("a directory has its name; remove the directory, or use --prune")
	errStaleFile   = errors.New("a file or a link has the name of its directory; remove that, or use --prune")
)

// Result describes a Sync.
type Result struct {
	// Written, Deleted and Unchanged are numbers of files. Skipped counts the keys without a file.
	Written, Deleted, Unchanged, Skipped int
	// Problems says why the directory differs from the store, with one line of text each.
	Problems []string
	// Pending reports that files have changed since the last ClearPending, perhaps in an earlier
	// process. It needs Options.TrackPending.
	Pending bool
}

// update is one Sync. All names are relative to the directory, and have slashes.
type update struct {
	*Dir
	// changed has the keys that have changed since the last Sync; nil = any. If the plan is only
	// for these, the fields below leave out the other keys and their files, except for skipped.
	changed map[string]bool

	// wanted has the values of the files that should exist, and folders has their directories.
	wanted  map[string][]byte
	folders map[string]bool
	// skipped has the reasons why the other keys have no file.
	skipped map[string]error

	// found has the existing files and links. Its value is true if the file is current.
	found map[string]bool
	// foundDirs has the existing directories.
	foundDirs map[string]bool
	// scannedAll is set unless the plan is only for the changed keys.
	scannedAll bool
	// edited has the files that stay although their keys differ, and foreign those that stay
	// although they have no key.
	edited  map[string]bool
	foreign []string
	// stale is true for the files without a key that are as a pull has written them.
	stale map[string]bool
	// prunesAll is set if Prune also deletes the other ones.
	prunesAll bool

	// The plan. The names are sorted.
	creates, replaces, deletes []string
	// agreed has the entries of the Base that change.
	agreed map[string]Hash
	// origin is the next content of originFile.
	origin string
	// doubt, if not empty, says why missing keys do not count as deleted.
	doubt string

	ttlsChanged bool
	buffer      []byte // for the content of a file

	written int
	pending bool
}

func (u *update) isLarge() bool { return len(u.state.Entries) > alwaysScanned }

// plan compares the directory with the state. It changes no file.
func (u *update) plan(ctx context.Context) error {
	u.edited, u.stale = map[string]bool{}, map[string]bool{}
	u.prunesAll = u.options.Overwrite || (u.options.Follow && u.hasMark(ownedFile))
	if u.changed == nil || !u.isLarge() || !u.wire.intact() || !u.scanChanged(u.changed) {
		u.chooseNames()
		if err := u.scan(ctx); err != nil {
			return err
		}
	}
	if err := u.planDeletes(ctx); err != nil {
		return err
	}
	for name := range u.wanted {
		equal, exists := u.found[name]
		if !exists {
			u.planCreate(name)
		} else if !equal && !u.edited[name] {
			u.replaces = append(u.replaces, name)
		}
	}
	slices.Sort(u.creates)
	slices.Sort(u.replaces)
	return nil
}

// planCreate skips a key if an entry that stays has the name of its file or of a directory.
func (u *update) planCreate(name string) {
	if u.foundDirs[name] && !u.options.Prune {
		u.skipped[name] = errStaleFolder
		return
	}
	for parent := range parents(name) {
		_, isFile := u.found[parent]
		_, isDeleted := slices.BinarySearch(u.deletes, parent)
		if isFile && !isDeleted {
			u.skipped[name] = errStaleFile
			return
		}
	}
	u.creates = append(u.creates, name)
}

func (u *update) result() Result {
	r := Result{Written: u.written, Deleted: len(u.deletes), Skipped: len(u.skipped), Pending: u.pending}
	r.Unchanged = len(u.state.Entries) - r.Written - r.Skipped - len(u.folderKeys) - len(u.edited)
	r.Problems = u.keptProblems()
	if u.doubt != "" {
		r.Problems = append(r.Problems, u.doubt)
	}
	names := slices.Sorted(maps.Keys(u.skipped))
	for _, name := range names[:min(len(names), maxNamed)] {
		problem := fmt.Sprintf("the key %.300q cannot be a file: %v", u.options.Prefix+name, u.skipped[name])
		r.Problems = append(r.Problems, problem)
	}
	if len(names) > maxNamed {
		r.Problems = append(r.Problems, fmt.Sprintf("%d keys in all cannot be files", len(names)))
	}
	return r
}
