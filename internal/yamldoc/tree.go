package yamldoc

import (
	"encoding/json"
	"errors"
	"fmt"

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

// ParseMap returns a YAML or JSON document that is a mapping, as a Walker reads it. The error is
// about one mistake, and quotes no value.
func ParseMap(text []byte) (map[string]any, error) {
	parse := Parse
	if json.Valid(text) { // the library refuses some valid JSON, such as surrogate pairs
		parse = ParseJSON
	}
	root, err := parse(text)
	if errors.Is(err, ErrSecondDocument) {
		return nil, fmt.Errorf("%w; merge the documents into one", err)
	}
	if err != nil || root == nil || IsNull(root) {
		return nil, err
	}
	var c converter
	c.Walker = Walker{Count: c.count, Report: c.report}
	tree := c.mapOf(root, 0)
	if c.err != nil {
		return nil, c.err
	}
	return tree, nil
}

// converter turns nodes into Go's maps, slices and scalars.
type converter struct {
	Walker
	size int
	err  error // the first mistake
}

func (c *converter) count(n *yaml.Node, depth int) error {
	c.size += nodeSize + len(n.Value)
	switch {
	case c.err != nil:
		return c.err
	case depth > maxDepth:
		return fmt.Errorf("the document has a cycle, or more than %d levels", maxDepth)
	case c.size > maxSize:
		return errors.New("there are too many elements, or aliases expand to too much")
	}
	return nil
}

func (c *converter) report(line int, err error) {
	if c.err == nil {
		c.err = &LineError{line, err}
	}
}

func (c *converter) mapOf(n *yaml.Node, depth int) map[string]any {
	tree := map[string]any{}
	for _, m := range c.Members(n, depth) {
		tree[m.Name] = c.value(m.Value, depth+1)
	}
	return tree
}

func (c *converter) value(n *yaml.Node, depth int) (v any) {
	switch {
	case c.err != nil:
	case n.Kind == yaml.MappingNode:
		return c.mapOf(n, depth)
	case n.Kind == yaml.SequenceNode:
		list := []any{}
		for _, m := range c.Elements(n, depth) {
			list = append(list, c.value(m.Value, depth+1))
		}
		return list
	case n.Decode(&v) != nil:
		c.report(n.Line, fmt.Errorf("the value does not fit its tag %.20s", n.ShortTag()))
	}
	return v
}
