package registry

import (
	"slices"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// Check returns a check and its instance, which is nil for a check of the node. Both are nil if the
// check is missing or hidden. A check of the node comes first, so that no instance can take its
// place.
func (e *Edit) Check(node, id string) (check *record.Check, of *record.Service) {
	if check := e.nodeCheck(node, id).New; check != nil && e.caller.CanRead(NodesAndTheirChecks) {
		return check, nil
	}
	if c := e.instanceWithCheck(node, id, nil); c != nil && e.caller.CanRead(c.New.Name) {
		return LocalCheck(c.New, id), c.New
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
	putCheck(s, check)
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
		keepIndexes(check, c.Old)
		c.New = check
		return nil
	}
	if _, err := e.WritableInstance(node, instance); err != nil {
		return err
	}
	c := e.instance(node, instance)
	e.freeCheckID(node, check, c)
	keepIndexes(check, CheckWithID(c.Old, check.Id))
	putCheck(c.New, check)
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
		deleteCheck(owner.New, id)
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
func (e *Edit) freeCheckID(node string, check *record.Check, newOwner *Change[*record.Service]) {
	if newOwner != nil {
		e.nodeCheck(node, check.Id).New = nil
		if LocalCheck(newOwner.Old, check.Id) != nil && LocalCheck(newOwner.New, check.Id) != nil {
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
	canShare := node == record.SharedNode && check.Active() && LocalCheck(owner.New, check.Id).Active()
	if canShare && e.caller.CanWrite(owner.New.Name) {
		return
	}
	deleteCheck(owner.New, check.Id)
}

// instanceWithCheck returns the change of an instance that has a check, even if it is hidden; nil
// if there is none. It ignores the instance except, which may be nil.
func (e *Edit) instanceWithCheck(node, id string, except *Change[*record.Service]) *Change[*record.Service] {
	for _, c := range e.instances {
		if c != except && c.Node == node && LocalCheck(c.New, id) != nil {
			return c
		}
	}
	s := e.state.InstanceWithCheck(node, id).Service
	if s == nil || find(e.instances, node, ServiceID(s)) != nil {
		return nil // the loop has seen the newer version of a tracked instance
	}
	return track(&e.instances, node, ServiceID(s), s)
}

func (e *Edit) writableNodeCheck(node, id string) (*Change[*record.Check], error) {
	if err := e.requireWrite(NodesAndTheirChecks, id); err != nil {
		return nil, err
	}
	return e.nodeCheck(node, id), nil
}

// keepState gives a check the state of its Previous one, if old has that.
func keepState(check *record.Check, old ...*record.Check) {
	if previous := Previous(old, check); previous != nil {
		check.CopyState(previous)
	}
}

// keepIndexes gives a check the indexes and the time of the stored one, which may be nil. An equal
// check then counts as unchanged and is not written again.
func keepIndexes(check, stored *record.Check) {
	check.CreateIndex = stored.GetCreateIndex()
	check.ModifyIndex = stored.GetModifyIndex()
	check.Time = stored.GetTime()
}

// putCheck adds a check to an instance, or replaces the one with its node-local id.
func putCheck(s *record.Service, check *record.Check) {
	if i := slices.Index(s.Checks, LocalCheck(s, check.Id)); i >= 0 {
		s.Checks[i] = check
	} else {
		s.Checks = append(s.Checks, check)
	}
}

func deleteCheck(s *record.Service, id string) {
	s.Checks = slices.DeleteFunc(s.Checks, func(check *record.Check) bool { return CheckID(s, check) == id })
}
