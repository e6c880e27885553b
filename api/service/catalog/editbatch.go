package catalog

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// batch returns the commands that make the changes. A record that is unchanged has none.
func (e *edit) batch() *command.Batch {
	b := &command.Batch{UseReserve: e.useReserve}
	for _, c := range e.nodeChanges {
		addNode(b, c)
	}
	for _, c := range e.instanceChanges {
		addInstance(b, c)
	}
	for _, c := range e.checkChanges {
		addCheck(b, c)
	}
	return b
}

func unchanged[T any, P interface {
	*T
	proto.Message
}](c *change[T]) bool {
	return (c.was == nil) == (c.now == nil) && proto.Equal(P(c.was), P(c.now))
}

func addNode(b *command.Batch, c *change[record.Node]) {
	switch {
	case unchanged(c):
		return
	case c.now == nil:
		b.Parts = append(b.Parts, &command.Part{NodeDelete: &command.NodeDelete{Id: c.was.Id}})
	default:
		b.Parts = append(b.Parts, &command.Part{NodeSet: c.now})
	}
	b.Expect = append(b.Expect, &command.Expect{Node: cmp.Or(c.now, c.was).Id, ModifyIndex: c.was.GetModifyIndex()})
}

// addInstance adds only CheckUpdates for new results, because a nearly full disk still accepts
// them.
func addInstance(b *command.Batch, c *change[record.Service]) {
	if unchanged(c) && !c.always {
		return
	}
	if c.was != nil {
		b.Expect = append(b.Expect, &command.Expect{Service: c.was.Name, Instance: c.was.Id, ModifyIndex: c.was.ModifyIndex})
	}
	moved := c.was != nil && c.now != nil && keyOf(c.was) != keyOf(c.now)
	if c.now == nil || moved {
		b.Parts = append(b.Parts, &command.Part{ServiceDelete: &command.ServiceDelete{Name: c.was.Name, Id: c.was.Id}})
	}
	if c.now == nil {
		return
	}
	before := c.was.GetChecks()
	if c.was == nil || moved {
		b.Expect = append(b.Expect, &command.Expect{Service: c.now.Name, Instance: c.now.Id})
		before = nil
	}
	s := c.now
	if c.always || !s.SameDefinition(c.was) {
		b.Parts = append(b.Parts, &command.Part{ServiceSet: s.Definition()})
	}
	for _, check := range s.Checks {
		if needsUpdate(before, check) {
			b.Parts = append(b.Parts, &command.Part{CheckUpdate: &command.CheckUpdate{
				Service: s.Name, Instance: s.Id, Id: check.Id, Status: check.Status, Output: check.Output,
			}})
		}
	}
}

func addCheck(b *command.Batch, c *change[record.Check]) {
	if unchanged(c) {
		return
	}
	b.Expect = append(b.Expect, &command.Expect{Node: c.node, Check: c.id, ModifyIndex: c.was.GetModifyIndex()})
	if c.now == nil {
		b.Parts = append(b.Parts, &command.Part{CheckDelete: &command.CheckDelete{Node: c.node, Id: c.id}})
		return
	}
	if c.was == nil || !c.was.SameDefinition(c.now) {
		b.Parts = append(b.Parts, &command.Part{CheckSet: &command.CheckSet{Node: c.node, Check: c.now.Definition()}})
	}
	before := []*record.Check{}
	if c.was != nil {
		before = append(before, c.was)
	}
	if needsUpdate(before, c.now) {
		b.Parts = append(b.Parts, &command.Part{CheckUpdate: &command.CheckUpdate{
			Node: c.node, Id: c.id, Status: c.now.Status, Output: c.now.Output,
		}})
	}
}

// needsUpdate reports whether a CheckUpdate must follow the registration of a check: a check that
// is registered again keeps its old status and output, and a new one has no output.
func needsUpdate(before []*record.Check, check *record.Check) bool {
	for _, have := range before {
		if check.Continues(have) {
			return have.Status != check.Status || have.Output != check.Output
		}
	}
	return check.Output != ""
}
