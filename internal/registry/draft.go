package registry

import (
	"cmp"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Draft is the next state of a registry that has no engine, such as that of a host agent. One
// goroutine at a time may make drafts. A draft keeps the records that it gets, and sets their
// indexes.
type Draft struct {
	*State
	w writer
}

// Empty returns a state without records, at index 0.
func Empty() *State { return newState(0) }

// Index returns the index of the last change.
func (s *State) Index() uint64 { return s.index }

// Next returns a copy of s with the next index.
func (s *State) Next() *Draft {
	next := s.copy()
	next.index++
	return &Draft{State: next, w: writer{State: next, base: s.index}}
}

// Apply writes the changes of an edit of the draft's present records.
func (d *Draft) Apply(changes Changes) {
	for _, c := range changes.Nodes {
		if c.New == nil {
			d.w.setNode(keys.Fold(c.Old.Id), nil)
		} else {
			d.SetNode(c.New)
		}
	}
	for _, c := range changes.Instances {
		if c.Old != nil && !SameInstance(c.Old, c.New) {
			d.w.setInstance(keys.Fold(c.Old.Name), under(c.Old.Name)+c.Old.Id, nil)
		}
		if c.New != nil {
			d.SetInstance(c.New)
		}
	}
	for _, c := range changes.NodeChecks {
		if c.New == nil {
			d.w.setNodeCheck(keys.Fold(c.Node), under(c.Node)+c.ID, nil)
		} else {
			d.SetNodeCheck(c.Node, c.New)
		}
	}
}

// SetNode adds or replaces a node.
func (d *Draft) SetNode(n *record.Node) {
	n.CreateIndex = cmp.Or(d.Node(n.Id).CreateIndex, d.index)
	n.ModifyIndex = d.index
	d.w.setNode(keys.Fold(n.Id), n)
}

// SetInstance adds or replaces an instance, with the results that its checks have.
func (d *Draft) SetInstance(s *record.Service) {
	old := d.Instance(s.Name, s.Id).Service
	s.CreateIndex = cmp.Or(old.GetCreateIndex(), d.index)
	s.ModifyIndex = d.index
	for _, check := range s.Checks {
		d.setIndexes(check, old.GetChecks()...)
	}
	d.w.setInstance(keys.Fold(s.Name), under(s.Name)+s.Id, s)
}

// SetNodeCheck adds or replaces a check of a node, with the result that it has.
func (d *Draft) SetNodeCheck(node string, check *record.Check) {
	d.setIndexes(check, d.NodeCheck(node, check.Id))
	d.w.setNodeCheck(keys.Fold(node), under(node)+check.Id, check)
}

// setIndexes sets the indexes of a check. Its modify index is that of its last change of status.
func (d *Draft) setIndexes(check *record.Check, old ...*record.Check) {
	previous := Previous(old, check)
	check.CreateIndex = cmp.Or(previous.GetCreateIndex(), d.index)
	check.ModifyIndex = d.index
	if previous != nil && previous.Status == check.Status {
		check.ModifyIndex = previous.ModifyIndex
	}
}

// Notify wakes the readers that wait for a change of the draft. Call it once, after readers can get
// the new state.
func (d *Draft) Notify() {
	for _, changed := range d.w.ended {
		close(changed)
	}
}
