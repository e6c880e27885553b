package changelog

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Class decides with which other changes a change stays or goes when the log is thinned. See "Which
// changes stay" in DESIGN.md.
type Class struct {
	Kind Kind
	// Evidence is what Options.HasBecomeNoise needs to know about a quiet change.
	Evidence []byte
	// Author is whom the change counts for.
	Author string
	// Folder is the length of the key's folder, in bytes.
	Folder int
}

// Kind says how much a change matters. The numbers are stored.
type Kind uint8

// The kinds of changes. The first two are noise, and the next three are quiet. These differ only so
// that a large import or deletion does not take the edits in its folder with it.
const (
	// Noise is a change of a busy key, or of a record that is no user's key.
	Noise Kind = iota
	// Unchanged writes the same value again.
	Unchanged
	// Fresh creates a key, or replaces a recent value.
	Fresh
	// Settled replaces a value that is at least an hour old.
	Settled
	// PrefixDeleted is part of the deletion of a prefix, which counts as its folder.
	PrefixDeleted
	// An Annotation stays as long as another change needs it.
	Annotation
	// A ClockAnnotation begins a range of sorted times. It always stays.
	ClockAnnotation
)

func (k Kind) isNoise() bool { return k == Noise || k == Unchanged }

// IsQuiet reports whether k is neither noise nor an annotation.
func (k Kind) IsQuiet() bool { return k == Fresh || k == Settled || k == PrefixDeleted }

// IsAnnotation reports whether k is Annotation or ClockAnnotation.
func (k Kind) IsAnnotation() bool { return k == Annotation || k == ClockAnnotation }

const (
	// maxGroups bounds a summary, and the work of planning a rewrite.
	maxGroups = 256
	// maxAuthorGroups is the higher bound up to which the groups of different authors stay apart.
	maxAuthorGroups = 2048
	// fewGroups is how many groups an author keeps apart, however small they are.
	fewGroups = 4
	// manyAuthors is the number of equal authors above which thinning looks only at folders.
	manyAuthors = 16
	// maxPath is the length at which the path of a group is cut, in bytes.
	maxPath = 256
)

// group is a set of changes that stay or go together.
type group struct {
	// path is the author, a slash and the folder.
	path string
	kind Kind
	// size is a sizeClass, so that the edit of a setting does not go with a state file beside it.
	size uint8
	// merged is set if the group stands for the small groups below its path.
	merged bool
}

func groupOf(c *Change) group {
	author := strings.ReplaceAll(c.Author, "/", "\x00") // a name is one level of the tree
	path := author + "/" + string(c.Key[:min(c.Folder, len(c.Key), maxPath)])
	return group{path: path, kind: c.Kind, size: sizeClass(c)}
}

// sizeClass tells small, medium and large changes apart.
func sizeClass(c *Change) uint8 {
	switch size := c.size(); {
	case size < 1<<10, c.Kind == PrefixDeleted: // a deleted prefix stays whole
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

// parent returns the group that g joins if it is small. The last one has an empty path.
func (g group) parent() group {
	end := strings.LastIndexByte(strings.TrimSuffix(g.path, "/"), '/')
	g.path = g.path[:end+1]
	g.merged = true
	return g
}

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

// usage has the bytes of groups.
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

// mergeSmall bounds the number of groups.
func (u usage) mergeSmall() {
	if len(u) > maxGroups {
		u.mergeUpward(false)
	}
	if len(u) > maxAuthorGroups {
		u.mergeUpward(true)
	}
}

// mergeUpward adds the small groups to their parents. The longest paths come first, so many small
// groups in one folder become a large one, which then stays apart from the rest.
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

// largest descends from the root into the branch with the most bytes, and returns the place of the
// group at its end. The groups are sorted.
func (u usage) largest(groups []group) int {
	low, high := 0, len(groups)
	for depth := 0; high-low > 1; {
		start, end := u.largestBranch(groups[low:high], depth)
		low, high = low+start, low+end
		depth = len(groups[low].folderAfter(depth))
	}
	return low
}

// largestBranch returns the bounds of the largest folder or single group, among sorted groups whose
// paths are equal up to depth.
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

// folderAfter returns the path up to the first slash after so many bytes; empty if it has none.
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
	// byFolder is set if the groups have no authors.
	byFolder bool
}

// divide shares a space in bytes among the changes of some kinds in sealed segments.
func divide(space int64, segments []*segment, counts func(Kind) bool) shares {
	sum := usageOf(segments, counts)
	// Among very many authors, such as one for each run of a job, the largest may be a person who
	// uses hardly any space. Only the folders then tell where the space goes.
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

// usageOf estimates the disk space of the changes of some kinds in sealed segments.
func usageOf(segments []*segment, counts func(Kind) bool) usage {
	sum := usage{}
	for _, s := range segments {
		// A summary counts the changes before compression, and without the rest of the file.
		scale := float64(s.size) / float64(s.usage.total())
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
