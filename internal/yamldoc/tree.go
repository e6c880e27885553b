package yamldoc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/internal/textfile"
)

const (
	// maxDepth bounds nesting, and with it cycles of aliases.
	maxDepth = 32
	// maxSize bounds a document with its aliases expanded. A node counts as its text and nodeSize.
	maxSize  = 2 * textfile.Document
	nodeSize = 16
)

// ParseMap is Parse for a document that is a mapping. Keys keep their text, so 007 does not become
// 7. A repeated key is an error. The error is about the first mistake, and quotes no value.
func ParseMap(text []byte) (map[string]any, error) {
	root, err := Parse(text)
	if errors.Is(err, ErrSecondDocument) {
		return nil, fmt.Errorf("%w; merge the documents into one", err)
	}
	if err != nil || root == nil {
		return nil, err
	}
	return new(converter).mapOf(root, 0)
}

// converter turns nodes into Go's maps, slices and scalars.
type converter struct{ size int }

// enter counts a node, and returns it or the target of its alias.
func (c *converter) enter(at *yaml.Node, depth int) (*yaml.Node, error) {
	n := cmp.Or(at.Alias, at)
	c.size += nodeSize + len(n.Value)
	switch {
	case depth > maxDepth:
		return nil, fmt.Errorf("line %d: the document has a cycle, or more than %d levels", at.Line, maxDepth)
	case c.size > maxSize:
		return nil, fmt.Errorf("line %d: there are too many elements, or aliases expand to too much", at.Line)
	case !strings.HasPrefix(n.ShortTag(), "!!"): // "!env HOME" must not become "HOME"
		return nil, fmt.Errorf("line %d: tags are not supported; "+
			"put quotes around text that begins with an exclamation mark", n.Line)
	}
	return n, nil
}

func (c *converter) value(at *yaml.Node, depth int) (v any, err error) {
	n, err := c.enter(at, depth)
	switch {
	case err != nil:
		return nil, err
	case n.Kind == yaml.MappingNode:
		return c.members(n, depth+1)
	case n.Kind == yaml.SequenceNode:
		list := make([]any, len(n.Content))
		for i := 0; i < len(list) && err == nil; i++ {
			list[i], err = c.value(n.Content[i], depth+1)
		}
		return list, err
	case n.Decode(&v) != nil:
		return nil, fmt.Errorf("line %d: the value does not fit its tag %.20s", n.Line, n.ShortTag())
	}
	return v, nil
}

// mapOf is value for a node that must be a mapping.
func (c *converter) mapOf(n *yaml.Node, depth int) (map[string]any, error) {
	v, err := c.value(n, depth)
	tree, isMap := v.(map[string]any)
	if err == nil && !isMap {
		err = fmt.Errorf("line %d: expected a map of names and values", n.Line)
	}
	return tree, err
}

func (c *converter) members(n *yaml.Node, depth int) (map[string]any, error) {
	tree := map[string]any{}
	lines := map[string]int{}
	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		key, err := c.enter(pair[0], depth)
		line, value := pair[0].Line, pair[1]
		switch {
		case err != nil:
			return nil, err
		case key.Kind != yaml.ScalarNode:
			err = fmt.Errorf("line %d: a name must be text", line)
		case lines[key.Value] > 0:
			err = fmt.Errorf("line %d: the name %.200q is already defined in line %d",
				line, key.Value, lines[key.Value])
		case key.ShortTag() != "!!merge":
			tree[key.Value], err = c.value(value, depth)
		case value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		default:
			merged = append(merged, value)
		}
		if err != nil {
			return nil, err
		}
		lines[key.Value] = line
	}
	return tree, c.merge(tree, merged, depth)
}

// merge adds the members of other maps. As in YAML, the first definition of a name wins.
func (c *converter) merge(tree map[string]any, others []*yaml.Node, depth int) error {
	for _, other := range others {
		members, err := c.mapOf(other, depth)
		if err != nil {
			return err
		}
		for name, v := range members {
			if _, exists := tree[name]; !exists {
				tree[name] = v
			}
		}
	}
	return nil
}
