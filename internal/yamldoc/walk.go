package yamldoc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// ErrNoMap is the mistake of a scalar or a list in the place of a map.
var ErrNoMap = errors.New("expected a map of names and values")

// errTag does not quote the tag, which may be a password.
var errTag = errors.New("tags are not supported; put quotes around text that begins with an exclamation mark")

// Walker reads maps and lists, and resolves their aliases and merge keys. It omits a node with a
// mistake, and continues.
type Walker struct {
	// Count gets each node, and returns an error to refuse it. It must bound the depth and the
	// total size, because aliases multiply nodes and can form a cycle.
	Count func(n *yaml.Node, depth int) error
	// Report gets each mistake.
	Report func(line int, err error)
}

// Member is an element of a map or a list. Its value is no alias.
type Member struct {
	Name  string // in a list, the position
	Line  int    // of the name
	Value *yaml.Node
}

// enter returns a node or the target of its alias; nil after it has reported a mistake.
func (w Walker) enter(at *yaml.Node, depth int) *yaml.Node {
	n := cmp.Or(at.Alias, at)
	switch err := w.Count(n, depth); {
	case err != nil:
		w.Report(at.Line, err)
	case !strings.HasPrefix(n.ShortTag(), "!!"): // "!env HOME" must not become "HOME"
		w.Report(n.Line, errTag)
	default:
		return n
	}
	return nil
}

// Members returns the elements of a map, followed by those that it gets from a merge key. Names
// keep their text, so 007 does not become 7.
func (w Walker) Members(n *yaml.Node, depth int) (all []Member) {
	n = w.enter(n, depth)
	if n == nil {
		return nil
	}
	if n.Kind != yaml.MappingNode {
		w.Report(n.Line, ErrNoMap)
		return nil
	}
	lines := map[string]int{}
	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		name, value, line := w.enter(pair[0], depth), w.enter(pair[1], depth), pair[0].Line
		switch {
		case name == nil || value == nil:
			continue
		case name.Kind != yaml.ScalarNode:
			w.Report(line, errors.New("a name must be text"))
			continue
		case lines[name.Value] > 0:
			w.Report(line, fmt.Errorf("the name %.200q is already defined in line %d", name.Value, lines[name.Value]))
			continue
		case name.ShortTag() != "!!merge":
			all = append(all, Member{name.Value, line, value})
		case value.Kind == yaml.SequenceNode:
			merged = value.Content
		default:
			merged = []*yaml.Node{value}
		}
		lines[name.Value] = line
	}
	for _, other := range merged {
		for _, m := range w.Members(other, depth+1) {
			if lines[m.Name] == 0 { // as in YAML, the first definition of a name wins
				lines[m.Name] = m.Line
				all = append(all, m)
			}
		}
	}
	return all
}

// Elements returns the elements of a list.
func (w Walker) Elements(list *yaml.Node, depth int) (all []Member) {
	for i, element := range list.Content {
		value := w.enter(element, depth)
		if value != nil {
			all = append(all, Member{strconv.Itoa(i), element.Line, value})
		}
	}
	return all
}
