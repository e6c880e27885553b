package kvsource

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/yamldoc"
)

// appendJSON appends a list, or a node within it, as compact JSON. It stops when dst is too long
// for a value, which reader.add then reports.
func (r *reader) appendJSON(dst []byte, n *yaml.Node, depth int) []byte {
	switch {
	case r.stopped:
		return dst
	case n.Kind == yaml.MappingNode:
		return r.appendMembers(dst, '{', '}', r.Members(n, depth), depth)
	case n.Kind == yaml.SequenceNode:
		return r.appendMembers(dst, '[', ']', r.Elements(n, depth), depth)
	}
	dst, err := appendScalar(dst, n)
	r.reportAt(n.Line, err)
	return dst
}

// appendMembers appends an object or an array.
func (r *reader) appendMembers(dst []byte, begin, end byte, all []yamldoc.Member, depth int) []byte {
	dst = append(dst, begin)
	for i, m := range all {
		if len(dst) > client.MaxValueLen {
			break
		}
		if i > 0 {
			dst = append(dst, ',')
		}
		if begin == '{' {
			dst, _ = jsontext.AppendQuote(dst, m.Name) // the parsers refuse invalid UTF-8
			dst = append(dst, ':')
		}
		dst = r.appendJSON(dst, m.Value, depth+1)
	}
	return append(dst, end)
}

// appendScalar appends a scalar with the type that it has in YAML, so True becomes true and 0x1F
// becomes 31. Text that is already JSON stays as it is, so 1.10 keeps its digits.
func appendScalar(dst []byte, n *yaml.Node) ([]byte, error) {
	if n.Style == 0 && json.Valid([]byte(n.Value)) {
		return append(dst, n.Value...), nil
	}
	switch n.ShortTag() {
	case "!!null", "!!bool", "!!int", "!!float":
		var value any
		errDecode := n.Decode(&value)
		text, errEncode := json.Marshal(value)
		if errDecode != nil || errEncode != nil {
			err := fmt.Errorf("a list is stored as JSON, which cannot have %.100s; put it in quotes", n.Value)
			return append(dst, n.Value...), err
		}
		return append(dst, text...), nil
	}
	return jsontext.AppendQuote(dst, n.Value)
}
