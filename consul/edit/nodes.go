package edit

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// Node returns the node with a name or a UUID; nil if there is none.
func (e *Edit) Node(nameOrUUID string) *record.Node { return e.node(nameOrUUID).New }

// SetNode creates or replaces the node with the name of n, and returns its record. It ignores the
// id of n. Members, the shared node and the nodes of host agents stay as they are: with another
// address or UUID, for example, a host could not renew its lease. Asking for another address still
// needs the permission, as in Consul.
//
// Clients reach instances by the name and the addresses of their node, so a new name or address
// needs write access to every service there. Call MoveInstances after a new address. Errors:
// *DeniedError, *InvalidError.
func (e *Edit) SetNode(n *record.Node) (*record.Node, error) {
	old := e.Node(n.Name)
	if old != nil && (old.IsAgent() || e.state.HostLease(old.Id) != nil) {
		if old.Id != record.SharedNode && n.Address != old.Address {
			return old, e.requireWrite(NodesAndTheirChecks, n.Name)
		}
		return old, nil
	}
	// Consul would take this for a new name, and remove the other node with its instances. To
	// accept it and keep both would leave those instances in discovery.
	if n.Uuid != "" && n.Uuid != old.GetUuid() && e.uuidTaken(n.Uuid) {
		if err := e.requireWrite(NodesAndTheirChecks, n.Name); err != nil {
			return nil, err
		}
		return nil, invalid("another node has the id %.40q: deregister that node first, or give node %.200q another id",
			n.Uuid, n.Name)
	}
	n = e.replaceNode(n)
	if !redirects(e.state.Node(n.Id), n) {
		return n, nil
	}
	for service := range e.state.ServicesOn(n.Id) {
		if err := e.requireWrite(service, n.Name); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// uuidTaken reports whether a stored node has a UUID, and still has it after the edit so far.
func (e *Edit) uuidTaken(uuid string) bool {
	stored := e.state.NodeNamed(uuid)
	return stored != nil && e.Node(stored.Name).GetUuid() == uuid
}

// redirects reports whether n has a name or an address that old lacks.
func redirects(old, n *record.Node) bool {
	isNew := func(tagged *record.Pair) bool {
		return !slices.ContainsFunc(old.Addresses, func(p *record.Pair) bool { return proto.Equal(p, tagged) })
	}
	return old.Address != n.Address || !keys.SameName(old.Name, n.Name) || slices.ContainsFunc(n.Addresses, isNew)
}

// MoveInstances gives the address of a node to the instances that have inherited an earlier one. If
// those are more than limit, it moves only that many and returns true; a later edit can continue.
// It skips the instances that the caller may not write.
func (e *Edit) MoveInstances(n *record.Node, limit int) (more bool) {
	moves := func(s *record.Service) bool {
		return s.GetInheritsAddress() && registry.OwnAddress(s, n) != "" && e.caller.CanWrite(s.Name)
	}
	for in := range e.state.InstancesOn(n.Id) {
		if !moves(in.Service) {
			continue
		}
		if limit == 0 {
			more = true
			break
		}
		e.storedInstance(in.Service) // adds it to e.instances
		limit--
	}
	for _, c := range e.instances {
		if keys.SameName(c.Node, n.Id) && moves(c.New) {
			registry.Place(c.New, n)
		}
	}
	return more
}

func (e *Edit) replaceNode(from *record.Node) *record.Node {
	c := e.node(from.Name)
	n := &record.Node{
		Id:        from.Name,
		Name:      from.Name,
		Address:   from.Address,
		Uuid:      from.Uuid,
		Addresses: from.Addresses,
		Meta:      from.Meta,
	}
	switch {
	case c.New != nil:
		n.Id = c.New.Id
		n.CreateIndex, n.ModifyIndex = c.New.CreateIndex, c.New.ModifyIndex
	case c.Old != nil: // this edit has removed it
		n.Id = c.Old.Id
	case e.state.Node(n.Id).Registered(): // a member with another name has this id
		n.Id = "node:" + n.Id
	}
	c.New = n
	return n
}

// RemoveNode removes a node that exists, with its checks and instances. If those are more than
// limit, it removes only that many, keeps the node and returns true; a later edit can continue.
// Errors: *InvalidError, *DeniedError.
func (e *Edit) RemoveNode(nameOrUUID string, limit int) (more bool, err error) {
	c := e.node(nameOrUUID)
	n := c.New
	if n.Member {
		return false, invalid("node %q is a member of the cluster: remove it with `konsul cluster leave`", n.Name)
	}
	if n.Id == record.SharedNode {
		return false, invalid("node %q is shared by all remote callers and cannot be deregistered: "+
			"name a service or a check", n.Id)
	}
	if err := e.requireWrite(NodesAndTheirChecks, n.Name); err != nil {
		return false, err
	}
	e.removeTrackedOn(n.Id)
	more = e.removeUntrackedOn(n.Id, limit)
	if !more {
		c.New = nil
	}
	return more, nil
}

// removeTrackedOn removes the records of a node that the edit has added or looked at.
func (e *Edit) removeTrackedOn(node string) {
	for _, c := range e.nodeChecks {
		if c.Node == node {
			c.New = nil
		}
	}
	for _, c := range e.instances {
		if c.Node == node {
			c.New = nil
		}
	}
}

// removeUntrackedOn removes up to limit other records of a node, and reports whether more remain.
func (e *Edit) removeUntrackedOn(node string, limit int) (more bool) {
	removed := 0
	for _, check := range e.state.NodeChecks(node) {
		if find(e.nodeChecks, node, check.Id) != nil {
			continue
		}
		if removed == limit {
			return true
		}
		e.nodeCheck(node, check.Id).New = nil
		removed++
	}
	for in := range e.state.InstancesOn(node) {
		c, wasTracked := e.storedInstance(in.Service)
		if wasTracked {
			continue
		}
		if removed == limit {
			return true
		}
		c.New = nil
		removed++
	}
	return false
}
