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

// Merge is a stored state with the edits of a pulled directory.
type Merge struct {
	// Items and TTLs describe all keys, so an apply to that state changes only the edited ones.
	Items map[string][]byte
	TTLs  map[string]time.Duration
	// Edited has the items that differ from that state.
	Edited map[string][]byte
	// Removes reports that Items lacks keys of that state.
	Removes bool
	// Conflicts are the keys that both sides have changed in different ways. They stay as stored.
	Conflicts []string
	// Newer are the keys that have changed while their files have not. Both lists are sorted.
	Newer []string
}

// Edits returns the files that differ from the base, by name. A deleted file has the zero Hash, and
// counts only with prune. files has the contents by their keys.
func (p *Pulled) Edits(prefix string, files map[string][]byte, prune bool) map[string]kvdir.Hash {
	edits := map[string]kvdir.Hash{}
	for key, content := range files {
		name, hash := strings.TrimPrefix(key, prefix), kvdir.HashOf(content)
		if hash != p.Base[name] {
			edits[name] = hash
		}
	}
	for name := range p.Base {
		if _, exists := files[prefix+name]; !exists && prune {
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

// Merge combines the files with all keys that are stored below the prefix of the pull. If the base
// is unknown, every difference is a conflict.
func (p *Pulled) Merge(prefix string, files map[string][]byte, stored map[string]client.Entry, prune bool) Merge {
	m := Merge{Items: map[string][]byte{}, TTLs: map[string]time.Duration{}, Edited: map[string][]byte{}}
	edits := p.Edits(prefix, files, prune)
	names := map[string]kvdir.Hash{}
	maps.Copy(names, p.Base)
	maps.Copy(names, edits)
	for key, entry := range stored {
		if !kvdir.IsFolderKey(key, entry.Value) {
			m.keep(key, entry)
			names[strings.TrimPrefix(key, prefix)] = kvdir.Hash{}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		key := prefix + name
		content, hasFile := files[key]
		mine, isEdited := edits[name]
		switch theirs := StoredHash(stored, key); {
		case isEdited && mine == theirs:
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
	m.KeepFolders(stored)
	return m
}

// keep adds a key so that an apply leaves it alone, which it does with a longer TTL than asked.
func (m Merge) keep(key string, entry client.Entry) {
	m.Items[key] = entry.Value
	if entry.ExpiresIn > 0 {
		m.TTLs[key] = minTTL
	}
}

// KeepFolders adds the stored keys of folders, which have no files. It leaves out a folder whose
// last keys the items lack, so that it is pruned with them.
func (m Merge) KeepFolders(stored map[string]client.Entry) {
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
