package changelog

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// When the log exceeds its size limit, it is thinned: its segments are rewritten without some
// changes. This file selects them, so that a program that writes all the time loses its own history
// and not that of others.
//
// Changes are counted in groups, mainly by author and folder, and a group stays or goes as a whole.
// The groups form a tree. While they exceed their budget, divide follows the largest branch, and
// selects the group at its end. With a budget of 10 MB:
//
//	app    95 MB   status/  90 MB   selected; the other 7 MB fit
//	               config/   5 MB
//	alice   2 MB   config/   2 MB
//
// A selected group is said to exceed its share. See "Which changes stay" in
// internal/persistence/history/DESIGN.md.

// Class has the properties of a change that thinning uses to put it into a group.
type Class struct {
	Kind Kind
	// Evidence is set if later changes may show that this one is noise. Only Options.HasBecomeNoise
	// interprets it.
	Evidence []byte
	// Author is the author whose share the change uses.
	Author string
	// Folder is the length of the key's folder, in bytes: 10 for "kv:config/pool".
	Folder int
}

// Kind says how much a change matters. The numbers are stored.
type Kind uint8

// The kinds of changes. Noise and Unchanged are noise: the routine writes of programs, which are
// thinned first. Fresh, Settled and PrefixDeleted are quiet: the changes that someone may want to
// undo. Each quiet kind has its own groups, so that a large import (Fresh) or deletion does not
// take the edits of old values (Settled) in its folder with it.
const (
	// Noise is a change of a key that is written often, or of a record that is no user's key.
	Noise Kind = iota
	// Unchanged writes the same value again.
	Unchanged
	// Fresh creates a key, or replaces a recent value.
	Fresh
	// Settled replaces a value that is at least an hour old.
	Settled
	// PrefixDeleted is part of the deletion of a prefix. The prefix counts as the folder of all its
	// keys, so they are in one group.
	PrefixDeleted
	// An Annotation has the time and the message of an entry. It stays as long as another change
	// needs it.
	Annotation
	// A Landmark is an annotation that searches need, so it always stays. It is the first one of a
	// range with ascending times, as after a clock has jumped back, or marks a part of a change.
	Landmark
)

func (k Kind) isNoise() bool { return k == Noise || k == Unchanged }

// IsQuiet reports whether k is neither noise nor an annotation.
func (k Kind) IsQuiet() bool { return k == Fresh || k == Settled || k == PrefixDeleted }

// IsAnnotation reports whether k is Annotation or Landmark.
func (k Kind) IsAnnotation() bool { return k == Annotation || k == Landmark }

const (
	// maxGroups is the number of groups above which the small ones of each author are merged. That
	// limits the size of a segment's summary, and the work of planning a rewrite.
	maxGroups = 256
	// maxAuthorGroups is the number of groups above which the small ones of different authors are
	// merged, too.
	maxAuthorGroups = 2048
	// fewGroups protects the authors who write little: up to maxAuthorGroups, the groups of an
	// author who has at most so many are not merged, however small they are.
	fewGroups = 4
	// manyAuthors says when thinning ignores the authors: if none has 1/manyAuthors of the bytes.
	manyAuthors = 16
	// maxPath is the length at which the folder in the path of a group is cut, in bytes.
	maxPath = 256
)

// group is a set of changes that stay or go together.
type group struct {
	// path is the author, a slash and the folder of the stored key, such as "alice/kv:config/".
	path string
	kind Kind
	// size is a sizeClass, so that a small setting does not go with a large value in its folder.
	size uint8
	// merged is set if the group stands for the small groups below its path.
	merged bool
}

func groupOf(c *Change) group {
	author := strings.ReplaceAll(c.Author, "/", "\x00") // a name is one level of the tree
	path := author + "/" + string(c.Key[:min(c.Folder, len(c.Key), maxPath)])
	return group{path: path, kind: c.Kind, size: sizeClass(c)}
}

// sizeClass returns 0 for a change below 1 KiB, 1 for one below 32 KiB, and 2 for a larger one.
// The keys of a deleted prefix all have 0, so that they stay together.
func sizeClass(c *Change) uint8 {
	switch size := c.size() + c.Omitted; {
	case size < 1<<10, c.Kind == PrefixDeleted:
		return 0
	case size < 32<<10:
		return 1
	}
	return 2
}

// splitPath returns the author and the stored folder in the path of a group.
func splitPath(path string) (author string, folder []byte) {
	author, rest, _ := strings.Cut(path, "/")
	return strings.ReplaceAll(author, "\x00", "/"), []byte(rest)
}

// author returns the part of the path before the first slash.
func (g group) author() string {
	author, _, _ := strings.Cut(g.path, "/")
	return author
}

func (g group) withoutAuthor() group {
	g.path = g.path[len(g.author()):]
	return g
}

// parent returns the group that g joins if it is small. From "app/kv:jobs/1/" the parents are
// "app/kv:jobs/", "app/", and the root, whose path is empty.
func (g group) parent() group {
	end := strings.LastIndexByte(strings.TrimSuffix(g.path, "/"), '/')
	g.path = g.path[:end+1]
	g.merged = true
	return g
}

// compare orders groups by path first, so that the groups of each branch are adjacent.
func (g group) compare(h group) int {
	order := cmp.Or(strings.Compare(g.path, h.path), cmp.Compare(g.kind, h.kind), cmp.Compare(g.size, h.size))
	switch {
	case order != 0 || g.merged == h.merged:
		return order
	case g.merged:
		return 1
	}
	return -1
}

// usage has the size of each group, in bytes. It includes Change.Omitted, or a program with large
// values would look small, and another's changes would go in place of its own.
type usage map[group]int64

func (u usage) total() (bytes int64) {
	for _, n := range u {
		bytes += n
	}
	return bytes
}

// largestAuthor returns the most bytes that one author has.
func (u usage) largestAuthor() (most int64) {
	byAuthor := map[string]int64{}
	for g, bytes := range u {
		byAuthor[g.author()] += bytes
		most = max(most, byAuthor[g.author()])
	}
	return most
}

func (u usage) withoutAuthors() usage {
	sum := usage{}
	for g, bytes := range u {
		sum[g.withoutAuthor()] += bytes
	}
	return sum
}

// mergeSmall reduces the number of groups if there are too many. It keeps the total of the bytes.
func (u usage) mergeSmall() {
	if len(u) > maxGroups {
		u.mergeUpward(false)
	}
	if len(u) > maxAuthorGroups {
		u.mergeUpward(true)
	}
}

// mergeUpward adds the small groups to their parents. A group is small if it has at most
// 1/maxGroups of all bytes. Only with acrossAuthors can a group join the root, which has no author.
//
// The longest paths come first, so many small groups in one folder become a large one, which then
// stays apart from the rest. With 256 MB in all, a group is small up to 1 MB. A thousand groups of
// 10 KB, "app/kv:jobs/1/" and so on, become "app/kv:jobs/" with 10 MB, which does not join "app/".
func (u usage) mergeUpward(acrossAuthors bool) {
	small := u.total() / maxGroups
	byLength := map[int][]group{}
	groupsOf := map[string]int{}
	longest := 0
	for g := range u {
		groupsOf[g.author()]++
		byLength[len(g.path)] = append(byLength[len(g.path)], g)
		longest = max(longest, len(g.path))
	}
	for length := longest; length > 0; length-- {
		for _, g := range byLength[length] {
			parent := g.parent()
			staysApart := parent.path == "" || groupsOf[g.author()] <= fewGroups
			if u[g] > small || (staysApart && !acrossAuthors) {
				continue
			}
			if _, exists := u[parent]; !exists {
				byLength[len(parent.path)] = append(byLength[len(parent.path)], parent)
			}
			u[parent] += u[g]
			delete(u, g)
		}
	}
}

// find returns the group of u in which mergeSmall has counted g.
func (u usage) find(g group) group {
	for {
		_, exists := u[g]
		if exists || g.path == "" {
			return g
		}
		g = g.parent()
	}
}

// largest descends from the root, at each level into the branch with the most bytes, and returns
// the position in groups of the group at the end. That need not be the largest group: an author
// with ten groups of 3 MB comes before one with a single group of 20 MB. groups must be sorted.
func (u usage) largest(groups []group) int {
	low, high := 0, len(groups)
	for depth := 0; high-low > 1; {
		start, end := u.largestBranch(groups[low:high], depth)
		low, high = low+start, low+end
		depth = len(groups[low].folderAfter(depth))
	}
	return low
}

// largestBranch is one step of largest. The groups are sorted, and their paths have the same first
// depth bytes. A branch is a folder of the next level with all below it, or a single group that is
// in no such folder. The largest one is groups[low:high].
func (u usage) largestBranch(groups []group, depth int) (low, high int) {
	most := int64(-1)
	for start := 0; start < len(groups); {
		folder := groups[start].folderAfter(depth)
		bytes := u[groups[start]]
		end := start + 1
		for ; folder != "" && end < len(groups) && strings.HasPrefix(groups[end].path, folder); end++ {
			bytes += u[groups[end]]
		}
		if bytes > most {
			low, high, most = start, end, bytes
		}
		start = end
	}
	return low, high
}

// folderAfter returns the path up to the first slash after its first length bytes; empty if there
// is none. For "app/kv:jobs/1/" and the length 4, that is "app/kv:jobs/".
func (g group) folderAfter(length int) string {
	slash := strings.IndexByte(g.path[length:], '/')
	if slash < 0 {
		return ""
	}
	return g.path[:length+slash+1]
}

// shares says which groups exceed their share of the log.
type shares struct {
	usage  usage
	excess map[group]bool
	// byFolder is set if the authors were removed from the paths of the groups.
	byFolder bool
}

// divide selects the groups that must go so that the others fit into space bytes. It considers the
// changes in sealed segments for whose kind counts returns true.
func divide(space int64, segments []*segment, counts func(Kind) bool) shares {
	sum := usageOf(segments, counts)
	// If each pod of a job has its own name, 1,000 authors may have 100 KB each. A person with
	// 200 KB would then be the largest author, and go first. Only the folders tell where the space
	// goes.
	byFolder := sum.largestAuthor() < sum.total()/manyAuthors
	if byFolder {
		sum = sum.withoutAuthors()
	}
	sum.mergeSmall()
	sh := shares{usage: sum, excess: map[group]bool{}, byFolder: byFolder}
	groups := slices.SortedFunc(maps.Keys(sum), group.compare)
	for rest := sum.total(); rest > space; {
		i := sum.largest(groups)
		sh.excess[groups[i]] = true
		rest -= sum[groups[i]]
		groups = slices.Delete(groups, i, i+1)
	}
	return sh
}

// usageOf estimates the disk space of the changes of some kinds in sealed segments, as if they had
// their omitted values.
func usageOf(segments []*segment, counts func(Kind) bool) usage {
	sum := usage{}
	for _, s := range segments {
		// A summary counts the changes before compression, and without the rest of the file. So
		// scale its numbers to the size of the file.
		scale := float64(s.size) / float64(s.usage.total()-s.omitted)
		for g, bytes := range s.usage {
			if counts(g.kind) {
				sum[g] += max(int64(scale*float64(bytes)), 1)
			}
		}
	}
	return sum
}

// exceeds reports whether a group exceeds its share.
func (sh shares) exceeds(g group) bool { return sh.excess[sh.find(g)] }

// find returns the group in which divide has counted g.
func (sh shares) find(g group) group {
	if sh.byFolder {
		g = g.withoutAuthor()
	}
	return sh.usage.find(g)
}

// excessPart returns which part of a segment, from 0 to 1, belongs to groups above their share.
func (sh shares) excessPart(s *segment) float64 {
	var excess int64
	for g, bytes := range s.usage {
		if sh.exceeds(g) {
			excess += bytes
		}
	}
	return float64(excess) / float64(max(s.usage.total(), 1))
}
