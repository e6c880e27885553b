package command

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Overwrites reports whether an entry may write a new value to a key, an instance, a check or a
// node whose stored key matches. It is false for an entry that cannot be decoded.
func Overwrites(entry []byte, match func(stored []byte) bool) bool {
	e, err := Decode(entry)
	if err != nil {
		return false
	}
	m := New(e.Type)
	return m != nil && Unmarshal(e.Payload, m) == nil && overwrites(m, match)
}

func overwrites(m proto.Message, match func(stored []byte) bool) bool {
	switch m := m.(type) {
	case *Txn:
		return slices.ContainsFunc(slices.Concat(m.Then, m.Else), func(op *Op) bool {
			return growOp(op) && match(keys.KVKey(op.Key))
		})
	case *Bulk:
		return slices.ContainsFunc(m.Parts, func(part *Txn) bool { return overwrites(part, match) })
	case *Batch:
		return slices.ContainsFunc(m.Parts, func(p *Part) bool {
			_, part := p.Command()
			return overwrites(part, match)
		})
	case *record.Service:
		return match(keys.ServiceKey(m.Name, m.Id))
	case *record.Node:
		return match(keys.NodeKey(m.Id))
	case *CheckSet:
		return match(keys.NodeCheckKey(m.Node, m.Check.GetId()))
	case *CheckUpdate:
		if m.Service != "" {
			return match(keys.ServiceKey(m.Service, m.Instance))
		}
		return match(keys.NodeCheckKey(m.Node, m.Id))
	}
	return false
}
