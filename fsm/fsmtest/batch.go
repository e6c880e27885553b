package fsmtest

import (
	"slices"

	"github.com/neogan74/konsul/fsm/command"
)

// batch applies all parts of a batch or none. It has no model of transactions as parts.
func (m *Model) batch(b *command.Batch) *command.Result {
	for i, e := range b.Expect {
		if at := m.modifyIndex(e); at != e.ModifyIndex {
			return &command.Result{
				Code:        command.Result_CAS_CONFLICT,
				Index:       m.Index,
				FailedOp:    uint32(i),
				ModifyIndex: at,
				Exists:      at != 0,
			}
		}
	}
	registry, changes := m.Backup().registry, slices.Clone(m.Changes)
	res := &command.Result{Index: m.Index}
	for i, p := range b.Parts {
		t, msg := p.Command()
		part := m.registry(Command{Type: t, Message: msg})
		res.Parts = append(res.Parts, part)
		if part.Code != command.Result_OK {
			m.Registry, m.Changes = registry, changes
			res.Code, res.FailedOp = part.Code, uint32(i)
			return res
		}
	}
	res.Succeeded = true
	return res
}

func (m *Model) modifyIndex(e *command.Expect) uint64 {
	switch {
	case e.Service != "":
		return m.Registry.Services[e.Service+"/"+e.Instance].GetModifyIndex()
	case e.Check != "":
		return m.Registry.Checks[e.Node+"/"+e.Check].GetModifyIndex()
	}
	return m.Registry.Nodes[e.Node].GetModifyIndex()
}
