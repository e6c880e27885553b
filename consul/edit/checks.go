package edit

import (
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// Check returns a check and its instance, which is nil for a check of the node. Both are nil if the
// check is missing or hidden. A check of the node comes first, so that no instance can take its
// place.
func (e *Edit) Check(node, id string) (check *record.Check, of *record.Service) {
	if check := e.nodeCheck(node, id).New; check != nil && e.caller.CanRead(NodesAndTheirChecks) {
		return check, nil
	}
	if c := e.instanceWithCheck(node, id, nil); c != nil && e.caller.CanRead(c.New.Name) {
		return registry.LocalCheck(c.New, id), c.New
	}
	return nil, nil
}

// RegisterCheck adds a check to an instance, or to the node if instance is empty, or replaces the
// one with its id. The check gets the state of its Previous one. Errors: ErrServiceNotFound,
// *DeniedError.
func (e *Edit) RegisterCheck(node, instance string, check *record.Check) error {
	if instance == "" {
		c, err := e.writableNodeCheck(node, check.Id)
		if err != nil {
			return err
		}
		keepState(check, c.Old)
		c.New = check
		return nil
	}
	s, err := e.WritableInstance(node, instance)
	if err != nil {
		return err
	}
	e.freeCheckID(node, check, e.instance(node, instance))
	keepState(check, s.Checks...)
	registry.PutCheck(s, check)
	return nil
}

// SetCheck is RegisterCheck for a check that the client runs itself: its status and its output
// replace the stored ones.
func (e *Edit) SetCheck(node, instance string, check *record.Check) error {
	if instance == "" {
		c, err := e.writableNodeCheck(node, check.Id)
		if err != nil {
			return err
		}
		registry.KeepIndexes(check, c.Old)
		c.New = check
		return nil
	}
	if _, err := e.WritableInstance(node, instance); err != nil {
		return err
	}
	c := e.instance(node, instance)
	e.freeCheckID(node, check, c)
	registry.KeepIndexes(check, registry.CheckWithID(c.Old, check.Id))
	registry.PutCheck(c.New, check)
	return nil
}

// RemoveCheck removes the check that Edit.Check returns, or else a hidden one; see Permissions.
func (e *Edit) RemoveCheck(node, id string) {
	_, visibleOwner := e.Check(node, id)
	ofNode := e.nodeCheck(node, id)
	if visibleOwner == nil && ofNode.New != nil {
		ofNode.New = nil
		return
	}
	owner := e.instanceWithCheck(node, id, nil)
	if owner != nil {
		registry.DeleteCheck(owner.New, id)
	}
}

// MakeCheckIDsUnique takes the id of each new check away from all other records on its node. The
// other methods do that only for the ordinary checks of instances, and not for checks of nodes or
// for maintenance.
//
// A host agent ends each edit with it. The agent sends its records to the servers one by one, and
// two records with one id would take the check from each other there.
func (e *Edit) MakeCheckIDsUnique() {
	for _, c := range e.nodeChecks {
		if c.Old == nil && c.New != nil {
			e.freeCheckID(c.Node, c.New, nil)
		}
	}
	for _, c := range e.instances {
		for _, check := range c.New.GetChecks() {
			e.freeCheckID(c.Node, check, c)
		}
	}
}

// freeCheckID removes the check that has the id of check from its present owner. The id of a check
// is unique on a node, so registering it again moves it. newOwner is nil for a check of the node.
func (e *Edit) freeCheckID(node string, check *record.Check, newOwner *registry.Change[*record.Service]) {
	if newOwner != nil {
		e.nodeCheck(node, check.Id).New = nil
		if registry.LocalCheck(newOwner.Old, check.Id) != nil && registry.LocalCheck(newOwner.New, check.Id) != nil {
			return // the check stays with its instance
		}
	}
	owner := e.instanceWithCheck(node, check.Id, newOwner)
	if owner == nil {
		return
	}
	// Programs on different hosts often use the same id, and an instance that lost its check would
	// pass for ever. So active checks on the shared node may share an id: no client needs it to
	// report their results. If the caller cannot write the other service, the check is removed here
	// so that the authorization of the changes refuses the request.
	canShare := node == record.SharedNode && check.Active() && registry.LocalCheck(owner.New, check.Id).Active()
	if canShare && e.caller.CanWrite(owner.New.Name) {
		return
	}
	registry.DeleteCheck(owner.New, check.Id)
}

// instanceWithCheck returns the change of an instance that has a check, even if it is hidden; nil
// if there is none. It ignores the instance except, which may be nil.
func (e *Edit) instanceWithCheck(
	node, id string, except *registry.Change[*record.Service],
) *registry.Change[*record.Service] {
	for _, c := range e.instances {
		if c != except && c.Node == node && registry.LocalCheck(c.New, id) != nil {
			return c
		}
	}
	s := e.state.InstanceWithCheck(node, id).Service
	if s == nil || find(e.instances, node, registry.ServiceID(s)) != nil {
		return nil // the loop has seen the newer version of a tracked instance
	}
	return track(&e.instances, node, registry.ServiceID(s), s)
}

func (e *Edit) writableNodeCheck(node, id string) (*registry.Change[*record.Check], error) {
	if err := e.requireWrite(NodesAndTheirChecks, id); err != nil {
		return nil, err
	}
	return e.nodeCheck(node, id), nil
}

// keepState gives a check the state of its Previous one, if old has that.
func keepState(check *record.Check, old ...*record.Check) {
	if previous := registry.Previous(old, check); previous != nil {
		check.CopyState(previous)
	}
}

// Maintain begins or ends the maintenance of an instance, which it finds by its service and its
// stored id. Error: ErrServiceNotFound.
func (e *Edit) Maintain(service, storedID string, m registry.Maintenance) error {
	s := e.state.Instance(service, storedID).Service
	if s == nil {
		return registry.ErrServiceNotFound
	}
	c, _ := e.storedInstance(s)
	if c.New == nil {
		return registry.ErrServiceNotFound
	}
	e.useReserve = true
	m.Apply(c.New, s)
	return nil
}

// MaintainNode begins or ends the maintenance of a node. Error: *DeniedError.
func (e *Edit) MaintainNode(node string, m registry.Maintenance) error {
	e.useReserve = true
	if m.Enable {
		return e.SetCheck(node, "", m.NodeCheck())
	}
	c, err := e.writableNodeCheck(node, registry.NodeMaintenance)
	if err != nil {
		return err
	}
	c.New = nil
	return nil
}
