package kvdir

import (
	"fmt"
	"maps"
	"slices"

	"github.com/neogan74/konsul/client"
)

// This file decides which files a pull keeps because no key has their content.

// keepsEdits reports whether an edited file stays although its key has another value. A watch
// repairs it instead, and without a Base an edit looks like an outdated file.
func (u *update) keepsEdits() bool {
	return !u.options.Overwrite && !u.options.Follow && u.base != nil
}

// hashOfFile returns the zero Hash for anything but a readable file that could be a value.
func hashOfFile(dir *folder, base string) Hash {
	content, _, err := dir.readFile(base, client.MaxValueLen, nil)
	if err != nil {
		return Hash{}
	}
	return HashOf(content)
}

// checkStale notes whether a regular file without a wanted value is as a pull has written it.
func (u *update) checkStale(dir *folder, base, name string) {
	pulled, isPulled := u.base[name]
	if isPulled && u.options.Prune && !u.prunesAll {
		u.stale[name] = hashOfFile(dir, base) == pulled
	}
}

// keepForeign takes the files out of the deletes that are not as a pull has written them.
func (u *update) keepForeign() {
	var deletes []string
	for _, name := range u.deletes {
		if u.prunesAll || u.stale[name] {
			deletes = append(deletes, name)
		} else {
			u.foreign = append(u.foreign, name)
		}
	}
	u.deletes = deletes
}

// prunableDirs returns the directories that Prune removes if they are empty.
func (u *update) prunableDirs() map[string]bool {
	if u.prunesAll {
		return u.foundDirs
	}
	dirs := map[string]bool{}
	for _, name := range u.deletes {
		for parent := range parents(name) {
			dirs[parent] = true
		}
	}
	for _, name := range u.creates {
		if u.foundDirs[name] {
			dirs[name] = true
		}
	}
	return dirs
}

// keptProblems returns a line for each reason why files are kept.
func (u *update) keptProblems() (problems []string) {
	if len(u.edited) > 0 {
		problems = append(problems, fmt.Sprintf("files that were edited since the last pull are kept: %s; "+
			"store them with `konsul kv apply`, or add --yes to overwrite them",
			someNames(slices.Sorted(maps.Keys(u.edited)))))
	}
	if len(u.foreign) > 0 {
		problems = append(problems, fmt.Sprintf("files without a key are kept, because no pull has written them "+
			"as they are: %s; move them away, or add --yes to delete them", someNames(u.foreign)))
	}
	return problems
}
