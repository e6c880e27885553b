package consul

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// edit changes instances, checks and nodes. Each function works on the records as the changes so far leave them. In the
// end everything is applied as one entry, and only if the records that were read have not changed meanwhile.
type edit struct {
	c     *call
	view  api.View // everything, whatever the token allows: Apply decides about the changes
	nodes nodes

	serviceChanges []*change[record.Service]
	checkChanges   []*change[record.Check] // of nodes
	nodeChanges    []*change[record.Node]
}

// change is one record before and after; nil = there is none.
type change[T any] struct {
	node, id string
	was, now *T
}

func find[T any](all []*change[T], node, id string) *change[T] {
	for _, c := range all {
		if c.node == node && c.id == id {
			return c
		}
	}
	return nil
}

// removeOn removes the records of a node.
func removeOn[T any](all []*change[T], node string) {
	for _, c := range all {
		if c.node == node {
			c.now = nil
		}
	}
}

// edit runs fn and applies its changes as one entry. If a record that fn read has changed, it runs fn again, at most
// txnTries times.
func (c *call) edit(fn func(*edit) error) error {
	for range txnTries {
		done, err := c.tryEdit(fn)
		if done || err != nil {
			return err
		}
	}
	return refuse500("conflict: the data changed during all %d attempts; nothing was written: send the request again", txnTries)
}

func (c *call) tryEdit(fn func(*edit) error) (done bool, err error) {
	e, err := c.newEdit()
	if err != nil {
		return false, err
	}
	defer e.view.Close()
	if err := fn(e); err != nil {
		return false, err
	}
	b := e.batch()
	if len(b.Parts) == 0 {
		return true, nil
	}
	res, err := c.Apply(command.Type_TYPE_BATCH, b)
	if res.GetCode() == command.Result_CAS_CONFLICT {
		return false, nil
	}
	return true, err
}

// newEdit opens the current state. The caller closes the view.
func (c *call) newEdit() (*edit, error) {
	c.settle()
	newest, _, err := c.Read(api.ReadRequest{})
	if err != nil {
		return nil, err
	}
	newest.Close()
	v, err := c.Node().ViewAt(c.Node().Published())
	if err != nil {
		return nil, err
	}
	all, err := readStoredNodes(v)
	if err != nil {
		v.Close()
		return nil, err
	}
	return &edit{c: c, view: v, nodes: all}, nil
}

// service returns the instance with an id on a node.
func (e *edit) service(node, id string) (*change[record.Service], error) {
	if c := find(e.serviceChanges, node, id); c != nil {
		return c, nil
	}
	s, err := e.c.surface.places.find(e.c.HTTP().Context(), e.c.Node(), e.view, place{node: node, id: id})
	if err != nil {
		return nil, err
	}
	return e.track(node, id, s), nil
}

func (e *edit) track(node, id string, s *record.Service) *change[record.Service] {
	c := &change[record.Service]{node: node, id: id, was: s}
	if s != nil {
		c.now = proto.CloneOf(s)
	}
	e.serviceChanges = append(e.serviceChanges, c)
	return c
}

// withCheck returns the instance that has a check, or nil.
func (e *edit) withCheck(node, id string) (*change[record.Service], error) {
	for _, c := range e.serviceChanges {
		if c.node == node && c.now != nil && checkOf(c.now, id) != nil {
			return c, nil
		}
	}
	s, err := e.c.surface.places.find(e.c.HTTP().Context(), e.c.Node(), e.view, place{node, id, true})
	if s == nil || err != nil {
		return nil, err
	}
	if c := find(e.serviceChanges, node, serviceID(s)); c != nil {
		return nil, nil // the check was removed before
	}
	return e.track(node, serviceID(s), s), nil
}

// nodeCheck returns a check of a node.
func (e *edit) nodeCheck(node, id string) (*change[record.Check], error) {
	if c := find(e.checkChanges, node, id); c != nil {
		return c, nil
	}
	c := &change[record.Check]{node: node, id: id}
	err := e.view.NodeChecks(node, func(_ string, check *record.Check) error {
		if check.Id == id {
			c.was, c.now = check, proto.CloneOf(check)
		}
		return nil
	})
	e.checkChanges = append(e.checkChanges, c)
	return c, err
}

// node returns the node with a name.
func (e *edit) node(name string) *change[record.Node] {
	for _, c := range e.nodeChanges {
		if c.id == name || c.now != nil && c.now.Uuid == name {
			return c
		}
	}
	c := &change[record.Node]{id: name, was: e.nodes.named(name)}
	if c.was != nil {
		c.now = proto.CloneOf(c.was)
	}
	e.nodeChanges = append(e.nodeChanges, c)
	return c
}

// setService registers an instance on a node. Its id is the one that clients know.
func (e *edit) setService(c *change[record.Service], s *record.Service) error {
	if c.now != nil && c.now.Name == s.Name {
		s.Id, s.Ttl, s.Data, s.CreateIndex, s.ModifyIndex = c.now.Id, c.now.Ttl, c.now.Data, c.now.CreateIndex, c.now.ModifyIndex
		c.now = s
		return nil
	}
	other, err := e.view.Instance(s.Name, s.Id)
	if err != nil {
		return err
	}
	for _, earlier := range e.serviceChanges {
		if earlier.now != nil && keyOf(earlier.now) == keyOf(s) {
			other = earlier.now
		}
	}
	if other != nil && other.Node != s.Node {
		s.Id += "@" + s.Node // there, ids are unique within the service
	}
	c.now = s
	return nil
}

// freeCheckID removes a check from the instance that has it, unless that is the instance to. The id of a check is
// unique on a node, so registering it for another instance moves it.
func (e *edit) freeCheckID(to *change[record.Service], id string) error {
	from, err := e.withCheck(to.node, id)
	if from != nil && from != to {
		deleteCheck(from.now, id)
	}
	return err
}

func deleteCheck(s *record.Service, id string) {
	s.Checks = slices.DeleteFunc(s.Checks, func(check *record.Check) bool { return checkID(s, check) == id })
}

// setCheck adds a check to an instance, or replaces the one with its id.
func setCheck(s *record.Service, check *record.Check) {
	i := slices.IndexFunc(s.Checks, func(have *record.Check) bool { return checkID(s, have) == check.Id })
	if i < 0 {
		s.Checks = append(s.Checks, check)
		return
	}
	s.Checks[i] = check
}
