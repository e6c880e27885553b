package conffile

import (
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
)

// Is reports whether the key of n is one of the names, in any case and with any underscores.
func (n Node) Is(names ...string) bool {
	for _, name := range names {
		if strings.EqualFold(strings.ReplaceAll(n.Key, "_", ""), name) {
			return true
		}
	}
	return false
}

// Elements returns the elements of a list, nothing for null, and otherwise n itself. HCL does not
// distinguish a block from a list with one object.
func (n Node) Elements() List {
	if list, ok := n.Value.(List); ok || n.Value == nil {
		return list
	}
	return List{n}
}

// Members returns the members of an object, or of all objects in a list.
func (n Node) Members() (all Object, err error) {
	for _, e := range n.Elements() {
		members, ok := e.Value.(Object)
		if !ok {
			return nil, e.Errorf("%.100q must be an object", e.Key)
		}
		all = append(all, members...)
	}
	return all, nil
}

// Shape returns the members as a value for json.Marshal whose JSON fits the struct or map type t.
// Repeated blocks become a list or are merged, as t requires. The last of repeated values counts.
// A key that t lacks is an error, unless skip returns true for its member.
func Shape(members Object, t reflect.Type, skip func(Node) bool) (map[string]any, error) {
	type field struct {
		t     reflect.Type
		nodes []Node
	}
	var order []string // the first error in the file is reported
	fields := map[string]*field{}
	for _, m := range members {
		name, of := fieldOf(t, m)
		if of == nil && !skip(m) {
			return nil, m.Errorf("unknown key %.100q", m.Key)
		}
		if of == nil || m.Value == nil {
			continue
		}
		if fields[name] == nil {
			fields[name] = &field{t: of}
			order = append(order, name)
		}
		fields[name].nodes = append(fields[name].nodes, m)
	}
	out := make(map[string]any, len(order))
	for _, name := range order {
		v, err := shape(fields[name].nodes, fields[name].t, skip)
		if err != nil {
			return nil, err
		}
		out[name] = v
	}
	return out, nil
}

// fieldOf returns the name and the type that a member has in t; nil if t lacks it.
func fieldOf(t reflect.Type, m Node) (string, reflect.Type) {
	if t.Kind() == reflect.Map {
		return m.Key, t.Elem()
	}
	for _, f := range reflect.VisibleFields(t) {
		if f.IsExported() && !f.Anonymous && m.Is(f.Name) {
			return f.Name, f.Type
		}
	}
	return "", nil
}

// shape returns the value of type t for all nodes with one key.
func shape(nodes []Node, t reflect.Type, skip func(Node) bool) (any, error) {
	last := nodes[len(nodes)-1]
	switch t.Kind() {
	case reflect.Pointer:
		return shape(nodes, t.Elem(), skip)
	case reflect.Interface:
		switch last.Value.(type) {
		case Object:
			return shape(nodes, reflect.TypeFor[map[string]any](), skip)
		case List:
			return shape(nodes, reflect.TypeFor[[]any](), skip)
		}
		return last.Value, nil
	case reflect.Struct, reflect.Map:
		var all Object
		for _, n := range nodes {
			members, err := n.Members()
			if err != nil {
				return nil, err
			}
			all = append(all, members...)
		}
		return Shape(all, t, skip)
	case reflect.Slice:
		list := []any{}
		for _, n := range nodes {
			for _, e := range n.Elements() {
				v, err := shape([]Node{e}, t.Elem(), skip)
				if err != nil {
					return nil, err
				}
				list = append(list, v)
			}
		}
		return list, nil
	}
	return last.Value, last.fits(t)
}

// fits returns an error unless n is a value of the scalar type t. An integer type with a text form
// is a duration.
func (n Node) fits(t reflect.Type) error {
	b, err := json.Marshal(n.Value)
	ok := err == nil && json.Unmarshal(b, reflect.New(t).Interface()) == nil
	want := "a whole number in its range, without quotes"
	switch {
	case t.Kind() == reflect.String:
		want = "a string"
	case t.Kind() == reflect.Bool:
		want = "true or false"
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		want = `a duration such as "10s"`
		ok = ok && b[0] == '"'
	}
	if !ok {
		return n.Errorf("%.100q must be %s", n.Key, want)
	}
	return nil
}
