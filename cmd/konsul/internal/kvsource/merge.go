package kvsource

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
)

// minTTL is the shortest TTL that a merge asks for.
const minTTL = time.Second

// Pulled is a directory that `kv pull` has written.
type Pulled struct {
	kvdir.Metadata
	// Path has no symbolic links.
	Path string
}

// Merge is a stored state with the changes of a source.
type Merge struct {
	// Items and TTLs describe all keys, so an apply to that state changes only the edited ones.
	Items map[string][]byte
	TTLs  map[string]time.Duration
	// Edited has the items that may differ from that state.
	Edited map[string][]byte
	// Removes reports that Items lacks keys of that state.
	Removes bool
	// Conflicts are the keys that both sides have changed in different ways. They stay as stored.
	Conflicts []string
	// Newer are the keys that have changed while their files have not. Both lists are sorted.
	Newer []string
}

// NeedsStored reports whether the apply depends on the stored keys. It must then call Respell, and
// Merge or Replace.
func (k *Keys) NeedsStored(prune bool) bool {
	return k.Pulled != nil || k.hasSpellings || len(k.patterns) > 0 || (prune && len(k.ignored) > 0)
}

// Replace puts the items in the place of all stored keys, except for those that are left out.
func (k *Keys) Replace(stored map[string]client.Entry) Merge {
	m := Merge{Items: maps.Clone(k.Items), TTLs: map[string]time.Duration{}, Edited: k.Items}
	maps.Copy(m.TTLs, k.TTLs)
	for key, entry := range stored {
		if k.leavesOut(key) {
			m.keep(key, entry)
		}
	}
	if k.Pulled != nil {
		m.keepFolders(stored)
	}
	for key := range stored {
		_, isItem := m.Items[key]
		m.Removes = m.Removes || !isItem
	}
	return m
}

// Edits returns the files of a pulled directory that differ from the base, by name. A deleted file
// has the zero Hash, and counts only with prune.
func (k *Keys) Edits(prune bool) map[string]kvdir.Hash {
	p, prefix, files := k.Pulled, k.prefix, k.Items
	edits := map[string]kvdir.Hash{}
	for key, content := range files {
		name, hash := strings.TrimPrefix(key, prefix), kvdir.HashOf(content)
		if hash != p.Base[name] {
			edits[name] = hash
		}
	}
	for name := range p.Base {
		if _, exists := files[prefix+name]; !exists && prune && !k.leavesOut(prefix+name) {
			edits[name] = kvdir.Hash{}
		}
	}
	return edits
}

// StoredHash returns the Hash of a key's value, which is zero if the key does not exist.
func StoredHash(stored map[string]client.Entry, key string) kvdir.Hash {
	entry, exists := stored[key]
	if !exists {
		return kvdir.Hash{}
	}
	return kvdir.HashOf(entry.Value)
}

// Merge combines the files of a pulled directory with all keys that are stored below the prefix of
// the pull. If the base is unknown, every difference is a conflict.
func (k *Keys) Merge(stored map[string]client.Entry, prune bool) Merge {
	p, prefix, files := k.Pulled, k.prefix, k.Items
	m := Merge{Items: map[string][]byte{}, TTLs: map[string]time.Duration{}, Edited: map[string][]byte{}}
	edits := k.Edits(prune)
	names := map[string]kvdir.Hash{}
	maps.Copy(names, p.Base)
	maps.Copy(names, edits)
	for key, entry := range stored {
		if !kvdir.IsFolderKey(key, entry.Value) || k.leavesOut(key) {
			m.keep(key, entry)
			names[strings.TrimPrefix(key, prefix)] = kvdir.Hash{}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		key := prefix + name
		content, hasFile := files[key]
		mine, isEdited := edits[name]
		switch theirs := StoredHash(stored, key); {
		case isEdited && mine == theirs, k.leavesOut(key):
		case p.Base == nil && (hasFile || prune), isEdited && theirs != p.Base[name]:
			m.Conflicts = append(m.Conflicts, key)
		case theirs != p.Base[name]:
			m.Newer = append(m.Newer, key)
		case !hasFile:
			delete(m.Items, key)
			delete(m.TTLs, key)
			m.Removes = true
		case isEdited:
			m.Items[key], m.Edited[key] = content, content
			if left := stored[key].ExpiresIn; left > 0 {
				m.TTLs[key] = max(left, minTTL)
			}
		}
	}
	m.keepFolders(stored)
	return m
}

// keep adds a key so that an apply leaves it alone, which it does with a longer TTL than asked.
func (m Merge) keep(key string, entry client.Entry) {
	m.Items[key] = entry.Value
	if entry.ExpiresIn > 0 {
		m.TTLs[key] = minTTL
	}
}

// keepFolders adds the stored keys of folders, which have no files. It leaves out a folder whose
// last keys the items lack, so that it is pruned with them.
func (m Merge) keepFolders(stored map[string]client.Entry) {
	had, has := map[string]bool{}, map[string]bool{}
	for key, entry := range stored {
		if !kvdir.IsFolderKey(key, entry.Value) {
			addFolders(had, key)
		}
	}
	for key := range m.Items {
		addFolders(has, key)
	}
	for key, entry := range stored {
		if kvdir.IsFolderKey(key, entry.Value) && (has[key] || !had[key]) {
			m.keep(key, entry)
		}
	}
}

// addFolders adds "a/" and "a/b/" for the key "a/b/c".
func addFolders(folders map[string]bool, key string) {
	for i := range len(key) {
		if key[i] == '/' {
			folders[key[:i+1]] = true
		}
	}
}
