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
	// jsonParser expects valid JSON.
	if bad, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(src, new(json.RawMessage))); ok {
		start.Line += bytes.Count(src[:max(bad.Offset-1, 0)], newline)
		reason := bad.Error()
		if strings.HasPrefix(reason, badEscape) { // the rest quotes a part of the value
			reason = badEscape
		}
		return nil, start.Errorf("invalid JSON: %s", reason)
	}
	p := jsonParser{Decoder: json.NewDecoder(bytes.NewReader(src)), src: src, at: start}
	p.UseNumber()
	root, err := p.value("", 0)
	members, ok := root.Value.(Object)
	if err == nil && !ok {
		err = root.Errorf("the file must contain a JSON object")
	}
	return members, err
}

const badEscape = "invalid escape sequence"

var newline = []byte("\n")

// jsonParser reads valid JSON.
type jsonParser struct {
	*json.Decoder
	src []byte
	at  Place // of the last token
	end int64 // of the last token; More advances InputOffset further
}

func (p *jsonParser) next() json.Token {
	t, _ := p.Token() // the syntax is valid
	p.at.Line += bytes.Count(p.src[p.end:p.InputOffset()], newline)
	p.end = p.InputOffset()
	return t
}

func (p *jsonParser) value(key string, depth int) (Node, error) {
	t := p.next()
	n := Node{p.at, key, t}
	open, nested := t.(json.Delim)
	if !nested {
		return n, nil
	}
	if depth > maxDepth {
		return n, n.tooDeep()
	}
	var parts []Node
	for p.More() {
		if open == '{' {
			key, _ = p.next().(string)
		}
		part, err := p.value(key, depth+1)
		if err != nil {
			return n, err
		}
		parts = append(parts, part)
	}
	p.next()
	n.Value = List(parts)
	if open == '{' {
		n.Value = Object(parts)
	}
	return n, nil
}
