package consul

import (
	"cmp"
	"slices"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// nodeBody is a node in a body.
type nodeBody struct {
	ID, Node, Address     string
	TaggedAddresses, Meta map[string]string
}

// catalogCheck is a check in the body of catalog/register or of a transaction. A client runs it, so Konsul only keeps
// what the client says.
type catalogCheck struct {
	Node, CheckID, Name, Status, Notes, Output, ServiceID, ServiceName, Type string
	Definition                                                               *definition
	ModifyIndex                                                              uint64
}

// record returns the check.
func (b *catalogCheck) record() (*record.Check, error) {
	if b == nil || b.CheckID+b.Name == "" {
		return nil, refuse("Missing check ID")
	}
	id := cmp.Or(b.CheckID, b.Name)
	status, err := statusOf(b.Status)
	if err != nil {
		return nil, err
	}
	extra := checkExtra{Notes: b.Notes, Type: b.Type}
	if d := b.Definition; d != nil && !d.isZero() {
		extra.Definition = d
		extra.Type = cmp.Or(extra.Type, d.kind())
	}
	check, err := passive(id, b.Name, cmp.Or(status, command.Check_CRITICAL), extra)
	if err == nil {
		check.Output = command.CutOutput(b.Output)
	}
	return check, err
}

// setNode creates or replaces a node. A member's record is left unchanged, because the member maintains it.
func (e *edit) setNode(b nodeBody) (*record.Node, error) {
	if b.Node == "" || b.Address == "" {
		return nil, refuse("Must provide node and address")
	}
	return e.putNode(b), nil
}

func (e *edit) putNode(b nodeBody) *record.Node {
	c := e.node(b.Node)
	if c.now != nil && c.now.Member {
		return c.now
	}
	n := &record.Node{Id: b.Node, Name: b.Node, Address: b.Address, Uuid: b.ID, Addresses: sortedPairs(b.TaggedAddresses), Meta: sortedPairs(b.Meta)}
	switch {
	case c.now != nil:
		n.Id, n.CreateIndex, n.ModifyIndex = c.now.Id, c.now.CreateIndex, c.now.ModifyIndex
	case c.was != nil: // removed by this edit
		n.Id = c.was.Id
	case e.nodes.byID(n.Id).CreateIndex != 0: // the id is taken by a member
		n.Id = "node:" + n.Id
	}
	c.now = n
	return n
}

// setCatalogCheck adds a check to a node, or to the instance that it names.
func (e *edit) setCatalogCheck(n *record.Node, b *catalogCheck) error {
	check, err := b.record()
	if err != nil {
		return err
	}
	if b.ServiceID != "" {
		s, err := e.service(n.Id, b.ServiceID)
		if err != nil {
			return err
		}
		if !e.c.sees(s.now) {
			return refuse500("Unknown service ID %q for check ID %q", b.ServiceID, check.Id)
		}
		if err := e.freeCheckID(s, check.Id); err != nil {
			return err
		}
		setCheck(s.now, check)
		copyIndexes(s.was.GetChecks(), check)
		return nil
	}
	if err := e.c.Require(api.On(acl.Checks, acl.Write)); err != nil {
		return err
	}
	have, err := e.nodeCheck(n.Id, check.Id)
	if err != nil {
		return err
	}
	if have.was != nil {
		copyIndexes([]*record.Check{have.was}, check)
	}
	have.now = check
	return nil
}

// copyIndexes makes a check that is written again equal to the one in the state, so that nothing is written.
func copyIndexes(was []*record.Check, check *record.Check) {
	for _, have := range was {
		if have.Id == check.Id {
			check.CreateIndex, check.ModifyIndex = have.CreateIndex, have.ModifyIndex
		}
	}
}

// setCatalogService registers a service on a node, and keeps the checks that it has.
func (e *edit) setCatalogService(n *record.Node, r *registration) (*change[record.Service], error) {
	if err := e.c.mayWriteService(r.serviceName()); err != nil {
		return nil, err
	}
	s, err := r.record(n)
	if err != nil {
		return nil, err
	}
	have, err := e.service(n.Id, s.Id)
	if err != nil {
		return nil, err
	}
	s.Checks = have.now.GetChecks()
	return have, e.setService(have, s)
}

// catalogRegister is PUT /v1/catalog/register: a node, a service on it, and checks that a client runs.
func (c *call) catalogRegister() error {
	var b struct {
		nodeBody
		NodeMeta       map[string]string
		SkipNodeUpdate bool
		Service        *registration
		Check          *catalogCheck
		Checks         []*catalogCheck
	}
	if err := c.decode("Registration", maxRegistration, &b); err != nil {
		return err
	}
	b.Meta = b.NodeMeta
	if b.Check != nil {
		b.Checks = append([]*catalogCheck{b.Check}, b.Checks...)
	}
	err := c.edit(func(e *edit) error {
		n := e.node(b.Node).now
		switch {
		case !b.SkipNodeUpdate:
			var err error
			if n, err = e.setNode(b.nodeBody); err != nil {
				return err
			}
		case b.Node == "":
			return refuse("Must provide node")
		case n == nil: // its own registration may come later, with the address
			n = e.putNode(b.nodeBody)
		}
		if b.Service != nil {
			if _, err := e.setCatalogService(n, b.Service); err != nil {
				return err
			}
		}
		for _, check := range b.Checks {
			if err := e.setCatalogCheck(n, check); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.answer(true)
}

// catalogDeregister is PUT /v1/catalog/deregister: a service, a check, or a node with everything on it. It succeeds if
// there is none.
func (c *call) catalogDeregister() error {
	var b struct{ Node, ServiceID, CheckID string }
	if err := c.decode("Deregistration", maxRegistration, &b); err != nil {
		return err
	}
	if b.Node == "" {
		return refuse("Must provide node")
	}
	more := true
	for more {
		err := c.edit(func(e *edit) (err error) {
			more, err = e.deregister(b.Node, b.ServiceID, b.CheckID)
			return err
		})
		if err != nil {
			return err
		}
	}
	return c.answer(true)
}

// deregister removes what the body of catalog/deregister names. See removeNode for more.
func (e *edit) deregister(node, serviceID, checkID string) (more bool, err error) {
	n := e.node(node)
	switch {
	case n.now == nil:
		return false, nil
	case serviceID != "":
		s, err := e.service(n.now.Id, serviceID)
		if err == nil {
			s.now = nil
		}
		return false, err
	case checkID != "":
		_, err := e.removeCheck(n.now.Id, checkID)
		return false, err
	}
	return e.removeNode(n)
}

// removeCheck removes a check of a node or of an instance on it, and reports whether there was one.
func (e *edit) removeCheck(node, id string) (bool, error) {
	have, err := e.nodeCheck(node, id)
	if err != nil {
		return false, err
	}
	if have.now != nil {
		have.now = nil
		return true, nil
	}
	s, err := e.withCheck(node, id)
	if s == nil || err != nil || !e.c.sees(s.now) {
		return false, err
	}
	deleteCheck(s.now, id)
	return true, nil
}

// removeNode removes a node with its checks and services. more reports that there were too many for one entry: then the
// node remains, and the rest is for the next edit.
func (e *edit) removeNode(n *change[record.Node]) (more bool, err error) {
	node, left := n.now.Id, command.MaxParts-1
	if n.now.Member {
		return false, refuse("Node %q is a member of the cluster: it leaves with konsul cluster leave", n.now.Name)
	}
	removeOn(e.checkChanges, node)
	removeOn(e.serviceChanges, node)
	err = e.view.NodeChecks(node, func(_ string, check *record.Check) error {
		if find(e.checkChanges, node, check.Id) != nil {
			return nil
		}
		if left--; left < 0 {
			return mvcc.ErrStop
		}
		e.checkChanges = append(e.checkChanges, &change[record.Check]{node: node, id: check.Id, was: check})
		return nil
	})
	if err != nil {
		return false, err
	}
	err = e.view.Services(func(in registry.Instance) error {
		if in.Node != node || slices.ContainsFunc(e.serviceChanges, func(c *change[record.Service]) bool { return c.was != nil && keyOf(c.was) == keyOf(in.Service) }) {
			return nil
		}
		if left--; left < 0 {
			return mvcc.ErrStop
		}
		e.serviceChanges = append(e.serviceChanges, &change[record.Service]{node: node, id: serviceID(in.Service), was: in.Service})
		return nil
	})
	if left >= 0 {
		n.now = nil
	}
	return left < 0, err
}
