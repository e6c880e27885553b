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
	return anyCommand(entry, func(m proto.Message) bool { return overwrites(m, match) })
}

// DeletesPrefix reports whether an entry may delete a prefix.
func DeletesPrefix(entry []byte) bool {
	return anyCommand(entry, func(m proto.Message) bool {
		txn, _ := m.(*Txn)
		return slices.ContainsFunc(slices.Concat(txn.GetThen(), txn.GetElse()), func(op *Op) bool {
			return op.Kind == Op_DELETE_PREFIX
		})
	})
}

// anyCommand reports whether f is true for the command of an entry, or for one of its parts.
func anyCommand(entry []byte, f func(proto.Message) bool) bool {
	e, err := Decode(entry)
	if err != nil {
		return false
	}
	m := New(e.Type)
	if m == nil || Unmarshal(e.Payload, m) != nil {
		return false
	}
	switch m := m.(type) {
	case *Bulk:
		return slices.ContainsFunc(m.Parts, func(part *Txn) bool { return f(part) })
	case *Batch:
		return slices.ContainsFunc(m.Parts, func(p *Part) bool {
			_, part := p.Command()
			return f(part)
		})
	}
	return f(m)
}

func overwrites(m proto.Message, match func(stored []byte) bool) bool {
	switch m := m.(type) {
	case *Txn:
		return slices.ContainsFunc(slices.Concat(m.Then, m.Else), func(op *Op) bool {
			return growOp(op) && match(keys.KVKey(op.Key))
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
