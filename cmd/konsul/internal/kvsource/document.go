package kvsource

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

func (s *source) readDocument(name, prefix string, r io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(r, wire.MaxApplyBytes+1))
	if err != nil {
		return fmt.Errorf("reading %s: %w", name, err)
	}
	if len(text) > wire.MaxApplyBytes {
		return fmt.Errorf("%s has more than %d bytes", name, wire.MaxApplyBytes)
	}
	root, err := parse(name, text)
	if err == nil && root != nil {
		err = s.addMap(root, prefix, 0)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func errorAt(n *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("line %d: %w", n.Line, fmt.Errorf(format, args...))
}

// enter counts a node, and returns it or the target of its alias.
func (s *source) enter(n *yaml.Node, depth int) (*yaml.Node, error) {
	if err := s.step(depth); err != nil {
		return nil, errorAt(n, "%w", err)
	}
	n = cmp.Or(n.Alias, n)
	// A tag such as !include or !vault is for another program, which has not run.
	if tag := n.ShortTag(); !strings.HasPrefix(tag, "!!") {
		return nil, errorAt(n, "the tag %q is not supported", tag)
	}
	return n, nil
}

// member is an element of a map. Its nodes are no aliases.
type member struct{ name, value *yaml.Node }

// members returns the elements of a map, followed by those that it gets from a merge key.
func (s *source) members(n *yaml.Node, depth int) (all []member, err error) {
	n, err = s.enter(n, depth)
	if err != nil {
		return nil, err
	}
	if n.Kind != yaml.MappingNode {
		return nil, errorAt(n, "expected a map of names and values")
	}
	seen := map[string]bool{}
	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		name, errName := s.enter(pair[0], depth)
		value, errValue := s.enter(pair[1], depth)
		switch err := cmp.Or(errName, errValue); {
		case err != nil:
			return nil, err
		case name.Kind != yaml.ScalarNode || len(name.Value) > client.MaxKeyLen:
			return nil, errorAt(name, "a name must be text of at most %d bytes", client.MaxKeyLen)
		case seen[name.Value]:
			return nil, errorAt(name, "the name %q is defined twice", name.Value)
		case name.ShortTag() != "!!merge":
			all = append(all, member{name, value})
		case value.Kind == yaml.SequenceNode:
			merged = value.Content
		default:
			merged = []*yaml.Node{value}
		}
		seen[name.Value] = true
	}
	return s.merge(all, seen, merged, depth+1)
}

// merge appends the members of other maps. As in YAML, the first definition of a name wins.
func (s *source) merge(all []member, seen map[string]bool, others []*yaml.Node, depth int) ([]member, error) {
	for _, other := range others {
		more, err := s.members(other, depth)
		if err != nil {
			return nil, err
		}
		for _, m := range more {
			if !seen[m.name.Value] {
				seen[m.name.Value] = true
				all = append(all, m)
			}
		}
	}
	return all, nil
}

func (s *source) addMap(n *yaml.Node, prefix string, depth int) error {
	all, err := s.members(n, depth)
	if err != nil {
		return err
	}
	for _, m := range all {
		if err := s.addMember(m, prefix+m.name.Value, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (s *source) addMember(m member, key string, depth int) (err error) {
	var value []byte
	switch n := m.value; {
	case len(key) > client.MaxKeyLen: // also for a map, because each of its members copies the key
		return errorAt(m.name, "%w", errLongKey)
	case n.Kind == yaml.MappingNode:
		return s.addMap(n, key+"/", depth)
	case n.Kind == yaml.SequenceNode:
		value, err = s.appendJSON(nil, n, depth)
		if err != nil {
			return err
		}
	case n.ShortTag() == "!!null":
		// This is also what an unset variable of a template or a wrong indentation leaves.
		return errorAt(m.name, `%q has no value; write "" for an empty value, or omit the name`, key)
	case n.ShortTag() == "!!binary":
		value, err = base64.StdEncoding.DecodeString(strings.ReplaceAll(n.Value, " ", ""))
		if err != nil {
			return errorAt(n, "%w", err)
		}
	default:
		value = []byte(n.Value)
	}
	if err := s.add(key, value); err != nil {
		return errorAt(m.name, "%w", err)
	}
	return nil
}

// appendJSON appends a node as compact JSON. A scalar whose text is not JSON becomes a string, so
// that 010 is not changed to 8.
func (s *source) appendJSON(dst []byte, n *yaml.Node, depth int) ([]byte, error) {
	n, err := s.enter(n, depth)
	switch {
	case err != nil:
		return nil, err
	case len(dst) > client.MaxValueLen:
		return nil, errorAt(n, "%w", errLongValue)
	case n.Kind == yaml.MappingNode:
		return s.appendObject(dst, n, depth)
	case n.Kind == yaml.SequenceNode:
		return s.appendArray(dst, n, depth)
	case n.ShortTag() == "!!null":
		return append(dst, "null"...), nil
	case n.Style == 0 && json.Valid([]byte(n.Value)):
		return append(dst, n.Value...), nil
	}
	return jsontext.AppendQuote(dst, n.Value)
}

func (s *source) appendArray(dst []byte, n *yaml.Node, depth int) (_ []byte, err error) {
	dst = append(dst, '[')
	for i, element := range n.Content {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst, err = s.appendJSON(dst, element, depth+1)
		if err != nil {
			return nil, err
		}
	}
	return append(dst, ']'), nil
}

func (s *source) appendObject(dst []byte, n *yaml.Node, depth int) ([]byte, error) {
	all, err := s.members(n, depth)
	if err != nil {
		return nil, err
	}
	dst = append(dst, '{')
	for i, m := range all {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst, err = jsontext.AppendQuote(dst, m.name.Value)
		if err != nil {
			return nil, err
		}
		dst, err = s.appendJSON(append(dst, ':'), m.value, depth+1)
		if err != nil {
			return nil, err
		}
	}
	return append(dst, '}'), nil
}
