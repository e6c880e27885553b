package fsmtest

import "github.com/neogan74/konsul/fsm/command"

// Bulk returns the command for independent transactions.
func Bulk(parts ...*command.Txn) Command {
	return Command{Type: command.Type_TYPE_BULK, Message: &command.Bulk{Parts: parts}}
}

// bulk applies each part like a transaction of its own. Watchers get the net effect.
func (m *Model) bulk(b *command.Bulk) *command.Result {
	before := m.Keys()
	earlier := len(m.Changes)
	res := &command.Result{Index: m.Index, Succeeded: true}
	for _, txn := range b.Parts {
		part := &command.Result{Code: command.Result_SKIPPED}
		if txn.Len() > 0 {
			part = m.txn(txn)
			part.Index = 0
		}
		res.Parts = append(res.Parts, part)
	}
	m.Changes = m.Changes[:earlier]
	m.note(before, m.Keys())
	return res
}

// bulk makes parts that may have keys in common, so that a refusal must restore earlier writes.
func (g *Generator) bulk(model *Model) Command {
	var parts []*command.Txn
	for range 12 {
		if txn := g.txn(model); command.ValidateBulkPart(txn) == nil {
			parts = append(parts, txn)
		}
	}
	return Bulk(parts...)
}
