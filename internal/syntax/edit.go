package syntax

import (
	"bytes"
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// otherFormats are the endings of keys whose values only look like JSON or YAML if they parse.
var otherFormats = []string{
	".ctmpl", ".env", ".hcl", ".ini", ".j2", ".md", ".properties", ".sh", ".template", ".tf", ".tmpl", ".toml", ".tpl",
}

// springKey is the name of the keys in which Spring keeps its YAML.
const springKey = "data"

// Edit is a change of a value in an editor. Old is empty for a new key.
type Edit struct {
	Key      string
	Old, New []byte
}

// Check returns the problem of the new value; nil if it has none.
//
// The language is that of the key's ending, or else that of the old value if it is a document: a
// mapping or a list. A document must not become a scalar either, because nearly any text is one in
// YAML, such as "port:80".
//
// The bounds are those of Language.Check for the larger value, and its time covers both.
func (e Edit) Check(ctx context.Context) *Problem {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	language := e.candidate()
	wasDocument := isJSONDocument(e.Old) || (language == YAML && e.wasYAMLDocument(ctx))
	switch {
	case language == YAML && ctx.Err() != nil:
		return &Problem{YAML, 0, tooLong}
	case wasDocument:
		return language.check(ctx, e.New, true)
	}
	return Of(e.Key).Check(ctx, e.New)
}

// ParsesYAML reports whether Check may need the time and the memory of the YAML parser.
func (e Edit) ParsesYAML() bool { return e.candidate() == YAML }

// candidate returns the only language that the key can have, without parsing YAML.
func (e Edit) candidate() Language {
	switch {
	case Of(e.Key) != "":
		return Of(e.Key)
	case slices.Contains(otherFormats, strings.ToLower(path.Ext(e.Key))):
		return ""
	case isJSONDocument(e.Old):
		return JSON
	case bytes.ContainsAny(e.Old, ":-["):
		return YAML
	}
	return ""
}

func isJSONDocument(value []byte) bool {
	text := bytes.TrimSpace(bytes.TrimPrefix(value, byteOrderMark))
	return len(text) > 0 && (text[0] == '{' || text[0] == '[') && json.Valid(text)
}

// wasYAMLDocument reports whether the old value was meant as YAML. That it parses is not enough:
// so do "Error: no disk", "[section]" and "{{ .Name }}".
func (e Edit) wasYAMLDocument(ctx context.Context) bool {
	text, problem := prepareYAML(bytes.TrimPrefix(e.Old, byteOrderMark))
	if problem != nil {
		return false
	}
	needed := 2
	if Of(e.Key) == YAML || path.Base(e.Key) == springKey {
		needed = 1
	}
	for root, err := range documents(ctx, text) {
		if err != nil || isScalar(root) || hasPlaceholder(root) {
			return false
		}
		needed -= evidence(root)
	}
	return needed <= 0
}

// evidence counts the entries of a mapping or a list. One that is continued in an indented block
// counts twice, and a line of a script or of properties, such as `echo error: $1`, not at all.
func evidence(root *yaml.Node) (count int) {
	for i, n := range root.Content {
		isKey := root.Kind == yaml.MappingNode && i%2 == 0
		switch {
		case isKey: // it counts with its value
		case len(n.Content) > 0 && n.Style&yaml.FlowStyle == 0, n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
			count += 2
		case root.Kind == yaml.SequenceNode, isName(root.Content[i-1]):
			count++
		}
	}
	return count
}

func isName(key *yaml.Node) bool { return key.Style != 0 || !strings.ContainsAny(key.Value, " \t=") }

// hasPlaceholder reports whether n has a {{ name }} of a template, which YAML reads as a mapping
// whose key is a mapping.
func hasPlaceholder(n *yaml.Node) bool {
	if n.Kind == yaml.MappingNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode {
		return true
	}
	return slices.ContainsFunc(n.Content, hasPlaceholder)
}
