package registry

import (
	"cmp"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// BatchOf returns the commands that write changes, on the condition that their old records are
// still the stored ones.
func BatchOf(changes registry.Changes) *command.Batch {
	b := &command.Batch{UseReserve: changes.UseReserve}
	for _, c := range changes.Nodes {
		addNode(b, c)
	}
	for _, c := range changes.Instances {
		addInstance(b, c)
	}
	for _, c := range changes.NodeChecks {
		addCheck(b, c)
	}
	return b
}

func addNode(b *command.Batch, c *registry.Change[*record.Node]) {
	if c.New == nil {
		b.Parts = append(b.Parts, &command.Part{NodeDelete: &command.NodeDelete{Id: c.Old.Id}})
	} else {
		b.Parts = append(b.Parts, &command.Part{NodeSet: c.New})
	}
	b.Expect = append(b.Expect, &command.Expect{Node: cmp.Or(c.New, c.Old).Id, ModifyIndex: c.Old.GetModifyIndex()})
}

// addInstance writes the definition only if it has changed. New results alone become CheckUpdates,
// which a node with a nearly full disk still accepts.
func addInstance(b *command.Batch, c *registry.Change[*record.Service]) {
	if c.Unchanged() {
		return
	}
	if c.Old != nil {
		b.Expect = append(b.Expect, &command.Expect{
			Service:     c.Old.Name,
			Instance:    c.Old.Id,
			ModifyIndex: c.Old.ModifyIndex,
		})
	}
	moved := c.Old != nil && c.New != nil && !registry.SameInstance(c.Old, c.New)
	if c.New == nil || moved {
		b.Parts = append(b.Parts, &command.Part{
			ServiceDelete: &command.ServiceDelete{Name: c.Old.Name, Id: c.Old.Id, Failed: c.Failed},
		})
	}
	if c.New == nil {
		return
	}
	before := c.Old.GetChecks()
	if c.Old == nil || moved {
		b.Expect = append(b.Expect, &command.Expect{Service: c.New.Name, Instance: c.New.Id})
		before = nil
	}
	s := c.New
	if !s.SameDefinition(c.Old) {
		b.Parts = append(b.Parts, &command.Part{ServiceSet: s.Definition()})
	}
	for _, check := range s.Checks {
		if needsUpdate(check, before...) {
			b.Parts = append(b.Parts, &command.Part{CheckUpdate: &command.CheckUpdate{
				Service: s.Name, Instance: s.Id, Id: check.Id, Status: check.Status, Output: check.Output,
			}})
		}
	}
}

func addCheck(b *command.Batch, c *registry.Change[*record.Check]) {
	b.Expect = append(b.Expect, &command.Expect{Node: c.Node, Check: c.ID, ModifyIndex: c.Old.GetModifyIndex()})
	if c.New == nil {
		b.Parts = append(b.Parts, &command.Part{CheckDelete: &command.CheckDelete{Node: c.Node, Id: c.ID}})
		return
	}
	if c.Old == nil || !c.Old.SameDefinition(c.New) {
		b.Parts = append(b.Parts, &command.Part{CheckSet: &command.CheckSet{Node: c.Node, Check: c.New.Definition()}})
	}
	if needsUpdate(c.New, c.Old) {
		b.Parts = append(b.Parts, &command.Part{CheckUpdate: &command.CheckUpdate{
			Node: c.Node, Id: c.ID, Status: c.New.Status, Output: c.New.Output,
		}})
	}
}

// needsUpdate reports whether a CheckUpdate must follow the definition of a check. Applying a
// definition keeps the result of the previous check, and gives a new check no output.
func needsUpdate(check *record.Check, before ...*record.Check) bool {
	if previous := registry.Previous(before, check); previous != nil {
		return previous.Status != check.Status || previous.Output != check.Output
	}
	return check.Output != ""
}

// EditAttempts is how often an edit is tried while other writes change its records.
const EditAttempts = 16
