package kvsource

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/textfile"
	"github.com/neogan74/konsul/internal/yamldoc"
)

// storeWhole is the advice for a file that has no form as keys.
const storeWhole = "to store the whole file as one value, run `konsul kv put KEY @FILE`, " +
	"or apply the directory that contains it"

var errNoMap = errors.New("expected a map of names and values")

func (r *reader) readDocument(in io.Reader) error {
	text, err := bounded.ReadAll(in, maxDocument)
	if backup.HasMagic(text) {
		return errBackup
	}
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil {
		return err
	}
	root, err := parse(r.name, text)
	switch {
	case errors.Is(err, yamldoc.ErrSecondDocument):
		return fmt.Errorf("%w; %s", err, storeWhole)
	case err != nil, root == nil:
		return err
	case isEtcdDump(root):
		return errEtcdDump
	case isExport(root, r.Prefix):
		r.addExport(root)
	case isConsulExport(root):
		r.addConsulExport(root)
	case root.Kind == yaml.MappingNode:
		r.addMembers(r.members(root, 0), r.Prefix, 0)
	default:
		return fmt.Errorf("line %d: %w; %s", root.Line, errNoMap, storeWhole)
	}
	return nil
}

// reportAt is report for a node of the document.
func (r *reader) reportAt(n *yaml.Node, err error) {
	if err != nil {
		r.report(fmt.Sprintf("%s: line %d", r.name, n.Line), err)
	}
}

// enter counts a node, and returns it or the target of its alias. It returns nil after it has
// reported a problem.
func (r *reader) enter(n *yaml.Node, depth int) *yaml.Node {
	err := r.step(depth)
	if err != nil {
		r.reportAt(n, err)
		return nil
	}
	n = cmp.Or(n.Alias, n)
	r.steps += len(n.Value) / bytesPerStep
	// A tag such as !include or !vault is for another program, which has not run.
	if tag := n.ShortTag(); !strings.HasPrefix(tag, "!!") {
		r.reportAt(n, fmt.Errorf("the tag %.100q is not supported; remove it, or put the value in quotes", tag))
		return nil
	}
	return n
}

// member is an element of a map or a list. Its aliases are resolved.
type member struct{ name, value *yaml.Node }

// members returns the valid elements of a map, followed by those that it gets from a merge key.
func (r *reader) members(n *yaml.Node, depth int) (all []member) {
	n = r.enter(n, depth)
	if n == nil {
		return nil
	}
	if n.Kind != yaml.MappingNode {
		r.reportAt(n, errNoMap)
		return nil
	}
	seen := map[string]bool{}
	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		name := r.enter(pair[0], depth)
		value := r.enter(pair[1], depth)
		switch {
		case name == nil || value == nil:
			continue
		case name.Kind != yaml.ScalarNode || len(name.Value) > client.MaxKeyLen:
			r.reportAt(name, fmt.Errorf("a name must be text of at most %d bytes", client.MaxKeyLen))
			continue
		case seen[name.Value]:
			r.reportAt(name, fmt.Errorf("the name %.200q is defined twice", name.Value))
		case name.ShortTag() != "!!merge":
			all = append(all, member{name, value})
		case value.Kind == yaml.SequenceNode:
			merged = value.Content
		default:
			merged = []*yaml.Node{value}
		}
		seen[name.Value] = true
	}
	return r.merge(all, seen, merged, depth+1)
}

// merge appends the members of other maps. As in YAML, the first definition of a name wins.
func (r *reader) merge(all []member, seen map[string]bool, others []*yaml.Node, depth int) []member {
	for _, other := range others {
		for _, m := range r.members(other, depth) {
			if !seen[m.name.Value] {
				seen[m.name.Value] = true
				all = append(all, m)
			}
		}
	}
	return all
}

// elements returns the valid elements of a list, with their positions as names.
func (r *reader) elements(list *yaml.Node, depth int) (all []member) {
	for i, element := range list.Content {
		value := r.enter(element, depth)
		if value != nil {
			all = append(all, member{&yaml.Node{Value: strconv.Itoa(i), Line: element.Line}, value})
		}
	}
	return all
}

func (r *reader) addMembers(all []member, prefix string, depth int) {
	for _, m := range all {
		r.reportAt(m.name, r.addValue(prefix+m.name.Value, m.value, depth+1))
	}
}

// addValue adds a key, or the keys below it if n is a map or a numbered list.
func (r *reader) addValue(key string, n *yaml.Node, depth int) error {
	isList := n.Kind == yaml.SequenceNode
	isMap := n.Kind == yaml.MappingNode
	switch err := r.step(depth); {
	case err != nil:
		return err
	case len(key) > client.MaxKeyLen: // also for a map, because each of its members copies the key
		return errLongKey
	case isList && !r.NumberedLists:
		return r.add(key, r.appendJSON(nil, n, depth))
	case yamldoc.IsNull(n), (isList || isMap) && len(n.Content) == 0:
		r.omit(key)
	case isList:
		r.addMembers(r.elements(n, depth), key+"/", depth)
	case isMap:
		r.addMembers(r.members(n, depth), key+"/", depth)
	case n.ShortTag() == "!!binary":
		return r.addBase64(key, n.Value)
	default:
		return r.add(key, []byte(n.Value))
	}
	return nil
}

func (r *reader) addBase64(key, text string) error {
	value, err := base64.StdEncoding.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		return err
	}
	return r.add(key, value)
}
