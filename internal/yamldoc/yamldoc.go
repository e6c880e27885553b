// Package yamldoc reads a text that must have at most one YAML document. Use it instead of
// yaml.Unmarshal, which ignores everything after the first document, even a syntax error.
package yamldoc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// ErrSecondDocument means that a text has more than one document that is not empty.
var ErrSecondDocument = errors.New("a second document begins")

var tagDirective = regexp.MustCompile(`(?m)^%TAG\s`)

// IsNull reports whether a node has no value. A map or a list has one, even with the tag !!null.
func IsNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// Parse returns the root of the only document that is not empty; nil if there is none.
func Parse(text []byte) (*yaml.Node, error) {
	// The library copies the prefix of a %TAG into each node, so a small file could take gigabytes.
	if tagDirective.Match(text) {
		return nil, errors.New("the directive %TAG is not supported; remove it")
	}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	var root *yaml.Node
	for {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		switch {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, errors.New(strings.TrimPrefix(err.Error(), "yaml: "))
		case IsNull(doc.Content[0]): // templates often leave empty documents
		case root != nil:
			return nil, fmt.Errorf("line %d: %w", doc.Line, ErrSecondDocument)
		default:
			root = doc.Content[0]
		}
	}
}

// ParseMap is Parse for a document that is a mapping. A repeated key is an error.
func ParseMap(text []byte) (map[string]any, error) {
	root, err := Parse(text)
	if errors.Is(err, ErrSecondDocument) {
		return nil, fmt.Errorf("%w; merge the documents into one", err)
	}
	if err != nil || root == nil {
		return nil, err
	}
	err = keepText(root)
	if err != nil {
		return nil, err
	}
	var tree map[string]any
	err = root.Decode(&tree)
	return tree, err
}

// keepText makes keys strings, and refuses custom tags. Otherwise the library would turn the key
// 007 into 7, drop the key null with its value, and read "!env HOME" as "HOME".
func keepText(n *yaml.Node) error {
	if !strings.HasPrefix(n.ShortTag(), "!!") {
		return fmt.Errorf("line %d: tags are not supported; "+
			"put quotes around text that begins with an exclamation mark", n.Line)
	}
	for i, child := range n.Content {
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		isPlain := child.Kind == yaml.ScalarNode && child.Style == 0
		if isKey && isPlain && child.Tag != "!!merge" {
			child.Tag = "!!str"
		}
		err := keepText(child)
		if err != nil {
			return err
		}
	}
	return nil
}
