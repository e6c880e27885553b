// Package conffile reads Consul's configuration files and ACL rules, JSON and version 1 of HCL,
// into one kind of tree with line numbers. Its errors quote no values, because the files contain
// secrets.
package conffile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/internal/yamldoc"
)

// maxDepth bounds the nesting of objects and lists.
const maxDepth = 32

// Place is a line of a file.
type Place struct {
	File string
	Line int
}

// String returns "FILE:LINE".
func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

// Errorf returns an error of the form "FILE:LINE: problem".
func (p Place) Errorf(format string, args ...any) error {
	return fmt.Errorf("%s: %w", p, fmt.Errorf(format, args...))
}

func (p Place) tooDeep() error {
	return p.Errorf("objects and lists are nested more than %d deep", maxDepth)
}

// Node is a value in a file.
type Node struct {
	Place
	// Key is the key of the value in its object. The elements of a list have the key of the list.
	Key string
	// Value is an Object, a List, a string, a bool, a number or nil.
	Value any
}

type (
	// Object has the members of an object or a block in the order of the file. Keys may repeat.
	Object []Node
	// List has the elements of a list.
	List []Node
)

// Parse returns the top-level members of a file. The file is JSON if its name ends in ".json", and
// otherwise HCL. The caller bounds the size of src.
func Parse(name string, src []byte) (Object, error) {
	return parse(Place{name, 1}, src, strings.HasSuffix(name, ".json"))
}

// ParseText is Parse for a text whose name says nothing about its format. It is JSON if it begins
// with a brace.
func ParseText(name, src string) (Object, error) {
	return parse(Place{name, 1}, []byte(src), strings.HasPrefix(strings.TrimSpace(src), "{"))
}

func parse(start Place, src []byte, isJSON bool) (Object, error) {
	if len(bytes.TrimSpace(src)) == 0 {
		return nil, nil
	}
	if !isJSON {
		return parseHCL(start, src)
	}
	doc, err := yamldoc.ParseJSON(src)
	if bad, ok := errors.AsType[*yamldoc.LineError](err); ok {
		return nil, Place{start.File, bad.Line}.Errorf("invalid JSON: %w", bad.Err)
	}
	root, err := fromJSON(start.File, "", doc, 0)
	members, ok := root.Value.(Object)
	if err == nil && !ok {
		err = root.Errorf("the file must contain a JSON object")
	}
	return members, err
}

// literals has the values of JSON that are neither strings nor numbers.
var literals = map[string]any{"true": true, "false": false, "null": nil}

func fromJSON(file, key string, v *yaml.Node, depth int) (Node, error) {
	n := Node{Place: Place{file, v.Line}, Key: key}
	switch literal, isLiteral := literals[v.Value]; {
	case v.Style != 0:
		n.Value = v.Value
	case isLiteral:
		n.Value = literal
	case v.Kind == yaml.ScalarNode:
		n.Value = json.Number(v.Value)
	case depth > maxDepth:
		return n, n.tooDeep()
	default:
		var parts []Node
		for i, child := range v.Content {
			if v.Kind == yaml.MappingNode && i%2 == 0 {
				key = child.Value
				continue
			}
			part, err := fromJSON(file, key, child, depth+1)
			if err != nil {
				return n, err
			}
			parts = append(parts, part)
		}
		n.Value = List(parts)
		if v.Kind == yaml.MappingNode {
			n.Value = Object(parts)
		}
	}
	return n, nil
}
