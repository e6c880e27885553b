package edit

import (
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// Instance returns an instance; nil if it is missing or hidden.
func (e *Edit) Instance(node, id string) *record.Service {
	if s := e.instance(node, id).New; s != nil && e.caller.CanRead(s.Name) {
		return s
	}
	return nil
}

// WritableInstance returns an instance that the caller may change. Errors: ErrServiceNotFound,
// *DeniedError.
func (e *Edit) WritableInstance(node, id string) (*record.Service, error) {
	s := e.Instance(node, id)
	if s == nil {
		return nil, registry.ErrServiceNotFound
	}
	return s, e.requireWrite(s.Name, "")
}

// Register registers an instance with its checks, or replaces the one with its id. s must have its
// node and its address, see Place. Each check gets the state of its Previous one. A check of the
// replaced instance that s does not have remains if keep returns true for it. Errors: *DeniedError,
// *InvalidError.
func (e *Edit) Register(s *record.Service, keep func(*record.Check) bool) error {
	c, err := e.replacedBy(s)
	if err != nil {
		return err
	}
	oldChecks := c.New.GetChecks()
	for _, check := range s.Checks {
		e.freeCheckID(c.Node, check, c)
		keepState(check, oldChecks...)
	}
	for _, old := range oldChecks {
		if keep(old) && registry.CheckWithID(s, registry.CheckID(s, old)) == nil {
			s.Checks = append(s.Checks, old)
		}
	}
	e.replace(c, s)
	c.Registered = true
	return nil
}

// SetInstance is Register for a client that writes checks separately, with SetCheck. It ignores the
// checks of s, and keeps those of the replaced instance.
func (e *Edit) SetInstance(s *record.Service) error {
	c, err := e.replacedBy(s)
	if err != nil {
		return err
	}
	s.Checks = c.New.GetChecks()
	e.replace(c, s)
	return nil
}

// RemoveInstance removes an instance with its checks, even a hidden one; see Permissions.
func (e *Edit) RemoveInstance(node, id string) { e.instance(node, id).New = nil }

// replacedBy returns the change of the instance that has the id of s on its node, or an error if s
// must not replace that instance.
func (e *Edit) replacedBy(s *record.Service) (*registry.Change[*record.Service], error) {
	c := e.instance(s.Node, s.Id)
	old := c.New
	if old == nil && s.Id == registry.MemberService && e.state.Node(s.Node).Member {
		old = &record.Service{Name: registry.MemberService} // every member has it, but it is not stored
	}
	if old == nil || keys.SameName(old.Name, s.Name) {
		return c, nil
	}
	// The id moves to another service. Later operations of a transaction would see the checks of
	// old, so the refusal cannot wait until all changes are authorized.
	if err := e.requireWrite(old.Name, old.Name); err != nil {
		return nil, err
	}
	// The owner of an instance that does not depend on its node has chosen an id that is unique
	// only within the service, so the equal id is a coincidence.
	if !old.DependsOnNode {
		return nil, invalid("an instance of another service has the id %q on node %s: choose another id", s.Id, s.Node)
	}
	return c, nil
}

// replace makes s the new record of c, and turns its node-local id into a stored one.
func (e *Edit) replace(c *registry.Change[*record.Service], s *record.Service) {
	if old := c.New; old != nil && keys.SameName(old.Name, s.Name) {
		s.Id, s.LocalId = old.Id, old.LocalId
		s.CreateIndex, s.ModifyIndex = old.CreateIndex, old.ModifyIndex
		// A registration by node-local id cannot express these fields.
		s.Ttl = old.Ttl
		s.Data = old.Data
		c.New = s
		return
	}
	// Stored ids are unique within the service. If another node has the instance "web" already,
	// this one is stored as "web@NODE".
	localID := s.Id
	for e.storedIDTaken(s, localID) {
		s.Id += "@" + s.Node
		s.LocalId = localID
	}
	c.New = s
}

// storedIDTaken reports whether s.Id belongs to an instance on another node or with another
// node-local id.
func (e *Edit) storedIDTaken(s *record.Service, localID string) bool {
	other := e.state.Instance(s.Name, s.Id).Service
	for _, c := range e.instances {
		if registry.SameInstance(c.New, s) {
			other = c.New
		}
	}
	if other == nil {
		return false
	}
	return !keys.SameName(other.Node, s.Node) || registry.ServiceID(other) != localID
}

// storedInstance returns the change of an instance by its service and its stored id. Unlike
// Edit.instance it also reaches an instance whose node-local id an older one holds.
func (e *Edit) storedInstance(s *record.Service) (c *registry.Change[*record.Service], wasTracked bool) {
	i := slices.IndexFunc(e.instances, func(c *registry.Change[*record.Service]) bool {
		return registry.SameInstance(c.Old, s)
	})
	if i >= 0 {
		return e.instances[i], true
	}
	return track(&e.instances, s.Node, registry.ServiceID(s), s), false
}
