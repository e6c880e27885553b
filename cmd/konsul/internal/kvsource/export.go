package kvsource

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// A team that moves its keys into git begins with an export. Its keys include the prefix. As an
// ordinary document it would turn app/host into app/kv/app/host, and --prune would delete the
// original.

// exportSections are the fields of the document that `konsul export` writes.
var exportSections = []string{"kv", "kv_base64", "nodes", "services"}

// field returns the value of a name in a map; an empty node if there is none.
func field(n *yaml.Node, name string) *yaml.Node {
	for pair := range slices.Chunk(n.Content, 2) {
		if n.Kind == yaml.MappingNode && pair[0].Value == name {
			return pair[1]
		}
	}
	return &yaml.Node{}
}

// isExport reports whether a document is from `konsul export`. It has exactly the form of one or,
// if the user has edited it, still has keys with the prefix in kv.
func isExport(root *yaml.Node, prefix string) bool {
	kv := field(root, "kv")
	if kv.Kind != yaml.MappingNode {
		return false
	}
	for pair := range slices.Chunk(kv.Content, 2) {
		if strings.HasPrefix(pair[0].Value, prefix) {
			return true
		}
	}
	for pair := range slices.Chunk(root.Content, 2) {
		if !slices.Contains(exportSections, pair[0].Value) {
			return false
		}
	}
	return field(root, "services").Kind == yaml.MappingNode
}

// isConsulExport reports whether a document is from `consul kv export`.
func isConsulExport(root *yaml.Node) bool {
	return root.Kind == yaml.SequenceNode && len(root.Content) > 0 && !field(root.Content[0], "key").IsZero()
}

func (r *reader) addExport(root *yaml.Node) {
	for _, section := range r.Members(root, 0) {
		all := r.Members(section.Value, 1)
		if section.Name != "kv" && len(all) > 0 {
			r.reportAt(section.Line, cannotApply(section.Name))
			continue
		}
		for _, m := range all {
			r.reportAt(m.Line, r.addExported(m.Name, m.Value, false))
		}
	}
}

func (r *reader) addConsulExport(root *yaml.Node) {
	for _, m := range r.Elements(root, 0) {
		r.reportAt(m.Line, r.addExported(field(m.Value, "key").Value, m.Value, true))
	}
}

// addExported adds a key of an export. entry is its value, or a map with the value and its details.
func (r *reader) addExported(key string, entry *yaml.Node, isBase64 bool) error {
	err := r.step(0)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(key, r.Prefix) {
		return fmt.Errorf("the file is an export, and its key %.200q is not below %q; export and apply the same prefix",
			key, r.Prefix)
	}
	value := entry
	if entry.Kind == yaml.MappingNode {
		for _, m := range r.Members(entry, 2) {
			switch name, text := m.Name, m.Value.Value; {
			case name == "value":
				value = m.Value
			case name == "encoding" && text == "base64":
				isBase64 = true
			case name == "key" && text == key, name == "flags" && text == "0":
			default:
				return cannotApply(name)
			}
		}
	}
	switch {
	case value.Kind != yaml.ScalarNode, value.ShortTag() == "!!null":
		return fmt.Errorf("the file is an export, so the value of %.200q must be text", key)
	case isBase64:
		return r.addBase64(key, value.Value)
	}
	return r.addValue(key, value, 2)
}

func cannotApply(name string) error {
	return fmt.Errorf("the file is an export with the field %.200q, which an apply cannot write; "+
		"remove the field, or use `konsul import`", name)
}
