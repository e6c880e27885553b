package kvdir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client"
)

// confirmBatch is the number of keys in one request of findHidden.
const confirmBatch = 256

// planDeletes finds the files without a key, and decides whether their keys were deleted.
func (u *update) planDeletes(ctx context.Context) error {
	var extra []string
	for name := range u.found {
		if _, isWanted := u.wanted[name]; !isWanted {
			extra = append(extra, name)
		}
	}
	slices.Sort(extra)
	missing := slices.DeleteFunc(slices.Clone(extra), u.hasKey)
	trusted, err := u.checkOrigin(missing)
	if err != nil || !trusted {
		return err
	}
	hidden, err := u.findHidden(ctx, missing)
	if err != nil {
		return fmt.Errorf("asking whether missing keys were deleted: %w", err)
	}
	if u.options.Prune {
		u.deletes = slices.DeleteFunc(extra, func(name string) bool {
			_, isHidden := slices.BinarySearch(hidden, name)
			return isHidden
		})
		u.keepForeign()
	}
	return nil
}

func (u *update) hasKey(name string) bool {
	_, exists := u.state.Entries[u.options.Prefix+name]
	return exists
}

// checkOrigin reports whether the state can tell that the missing keys were deleted. That requires
// the cluster and the prefix from which the files are. Another origin replaces the recorded one
// only when it has a key for every file, because a new cluster receives its keys one by one.
func (u *update) checkOrigin(missing []string) (trusted bool, err error) {
	recorded, err := u.readMeta(originFile)
	if err != nil {
		return false, err
	}
	current := originOf(u.state.Cluster, u.options.Prefix)
	// As in `kv apply`, an empty source must not remove files of an unknown origin. It is usually a
	// wrong prefix or address.
	if recorded == "" && len(u.state.Entries) == 0 {
		if !u.options.Prune {
			return true, nil
		}
		recorded = "unknown\n"
	}
	if len(missing) == 0 || recorded == "" || recorded == current {
		u.origin = current
		return true, nil
	}
	u.origin = recorded
	u.doubt = fmt.Sprintf("the files are from another cluster or prefix, so those without a key are kept: %s; "+
		"to continue, write their keys, for example with `konsul kv apply`, or remove these files", someNames(missing))
	if len(u.state.Entries) > 0 {
		u.doubt += "; to accept the keys as they are, remove " + u.metaPath(originFile)
	}
	return false, nil
}

// findHidden returns the missing keys that the cluster does not confirm to be absent.
func (u *update) findHidden(ctx context.Context, missing []string) (hidden []string, err error) {
	if !u.state.Partial {
		u.deleted = nil
		return nil, nil
	}
	deleted := map[string]bool{}
	var keys []string
	for _, name := range missing {
		key := u.options.Prefix + name
		if u.deleted[name] || len(key) > client.MaxKeyLen {
			deleted[name] = true
		} else {
			keys = append(keys, key)
		}
	}
	for batch := range slices.Chunk(keys, confirmBatch) {
		absent, err := u.absentKeys(ctx, batch)
		if err != nil && !errors.Is(err, client.ErrForbidden) {
			return nil, err
		}
		for _, key := range absent {
			deleted[strings.TrimPrefix(key, u.options.Prefix)] = true
		}
	}
	u.deleted = deleted
	hidden = slices.DeleteFunc(missing, func(name string) bool { return deleted[name] })
	if len(hidden) > 0 {
		u.doubt = fmt.Sprintf("the token may not read the keys of some files, so they are kept as they are: %s; "+
			"to continue, allow the token to read %q, or remove these files", someNames(hidden), u.options.Prefix)
	} else if len(u.state.Entries) == 0 && len(deleted) == 0 {
		u.doubt = fmt.Sprintf("the token sees no key below %q, and may not read the whole prefix; "+
			"`konsul acl self` shows what it may do", u.options.Prefix)
	}
	return hidden, nil
}

// absentKeys returns those of the keys that the token may read, and that the state lacks. It reads
// at the index of the state, because a key that was created again since then would look hidden.
func (u *update) absentKeys(ctx context.Context, keys []string) (absent []string, err error) {
	cluster := client.InCluster(u.state.Cluster)
	_, absent, err = u.client.BatchGet(ctx, keys, cluster, client.At(u.state.Index))
	if errors.Is(err, client.ErrCompacted) {
		_, absent, err = u.client.BatchGet(ctx, keys, cluster)
	}
	return absent, err
}

// ForeignEntries names some entries of a directory that no pull has used yet, for a message. It
// returns "" if Options.Prune could delete none, or if the directory cannot be read.
func ForeignEntries(dir string) string {
	entries, _ := os.ReadDir(dir) // Sync reports the error
	var names []string
	for _, entry := range entries {
		if entry.Name() == metaDir {
			return ""
		}
		if !strings.HasPrefix(entry.Name(), ".") {
			names = append(names, entry.Name())
		}
	}
	return someNames(names)
}

func someNames(names []string) string {
	const named = 5
	var quoted []string
	for _, name := range names[:min(len(names), named)] {
		quoted = append(quoted, fmt.Sprintf("%.300q", name))
	}
	if len(names) > named {
		quoted = append(quoted, fmt.Sprintf("... (%d in all)", len(names)))
	}
	return strings.Join(quoted, ", ")
}
