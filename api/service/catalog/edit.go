package catalog

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// edit collects changes of instances, checks and nodes. Each method sees the changes so far. They
// are applied as one entry, and only if the changed records have not been written meanwhile.
type edit struct {
	c *request.Caller
	// state is unfiltered. Caller.apply authorizes each change.
	state *registry.State

	instanceChanges []*change[record.Service]
	checkChanges    []*change[record.Check] // of nodes
	nodeChanges     []*change[record.Node]
	// useReserve is that of command.Batch.
	useReserve bool
}

// change is one record before and after an edit; nil = there is none. id is node-local.
type change[T any] struct {
	node, id string
	was, now *T
	// always writes an instance even if it is unchanged.
	always bool
}

func findChange[T any](all []*change[T], node, id string) *change[T] {
	for _, c := range all {
		if c.node == node && c.id == id {
			return c
		}
	}
	return nil
}

// editAttempts is how often an edit is tried while other writes change its records.
const editAttempts = 16

// edit runs fn and applies its changes as one entry. After a conflict it runs fn again, so fn must
// not change its inputs. Error: ErrContended.
func (r *Registry) edit(ctx context.Context, c *request.Caller, fn func(*edit) error) error {
	if r.backend.Host != nil { // an agent has no log entry that checks the token again
		if err := request.ReauthorizeOnHost(ctx, c); err != nil {
			return err
		}
	}
	if err := mayEdit(c); err != nil {
		return err
	}
	for range editAttempts {
		if done, err := r.tryEdit(ctx, c, fn); done || err != nil {
			return err
		}
	}
	return apierror.ErrContended
}

// mayEdit refuses a caller that may change nothing in the registry, before an error reveals whether
// an id exists.
func mayEdit(c *request.Caller) error {
	if c.ForHost || c.Allows(permission.On(acl.Checks, acl.Write)) {
		return nil
	}
	return request.Check(c, permission.OnEach(acl.Write, acl.Services))
}

func (r *Registry) tryEdit(ctx context.Context, c *request.Caller, fn func(*edit) error) (done bool, err error) {
	e, err := r.newEdit(ctx, c)
	if err != nil {
		return false, err
	}
	if err := fn(e); err != nil {
		return false, err
	}
	for _, s := range e.instanceChanges {
		if err := confineChecks(c, s.now, s.was.GetChecks()); err != nil {
			return false, err
		}
	}
	b := e.batch()
	if len(b.Parts) == 0 {
		return true, nil
	}
	res, err := request.ApplyDerived(ctx, c, command.Type_TYPE_BATCH, b)
	if res.GetCode() == command.Result_CAS_CONFLICT {
		return false, nil
	}
	return true, err
}

// newEdit begins an edit of the current state.
func (r *Registry) newEdit(ctx context.Context, c *request.Caller) (*edit, error) {
	r.AwaitOwnNode(ctx)
	state, err := r.linearizable(ctx, c)
	return &edit{c: c, state: state}, err
}

// instanceKey is how the state names an instance.
type instanceKey struct{ service, id string }

func keyOf(s *record.Service) instanceKey { return instanceKey{keys.Fold(s.Name), s.Id} }

// instance returns the instance with an id on a node, also a hidden one.
func (e *edit) instance(node, id string) *change[record.Service] {
	if c := findChange(e.instanceChanges, node, id); c != nil {
		return c
	}
	return e.track(node, id, e.state.LocalInstance(node, id).Service)
}

// visibleInstance is instance with a hidden instance like a missing one. The edit ignores changes
// of that result.
func (e *edit) visibleInstance(node, id string) *change[record.Service] {
	if c := e.instance(node, id); c.now == nil || sees(e.c, c.now) {
		return c
	}
	return new(change[record.Service])
}

func (e *edit) track(node, id string, s *record.Service) *change[record.Service] {
	c := &change[record.Service]{node: node, id: id, was: s, now: proto.CloneOf(s)}
	e.instanceChanges = append(e.instanceChanges, c)
	return c
}

// instanceWithCheck returns the instance that has a check, also a hidden one; nil if there is none.
func (e *edit) instanceWithCheck(node, id string) *change[record.Service] {
	for _, c := range e.instanceChanges {
		if c.node == node && registry.LocalCheck(c.now, id) != nil {
			return c
		}
	}
	s := e.state.InstanceWithCheck(node, id).Service
	if s == nil || findChange(e.instanceChanges, node, registry.ServiceID(s)) != nil {
		return nil // there is none, or this edit has removed the check
	}
	return e.track(node, registry.ServiceID(s), s)
}

// nodeCheck returns a check of a node.
func (e *edit) nodeCheck(node, id string) *change[record.Check] {
	if c := findChange(e.checkChanges, node, id); c != nil {
		return c
	}
	check := e.state.NodeCheck(node, id)
	c := &change[record.Check]{node: node, id: id, was: check, now: proto.CloneOf(check)}
	e.checkChanges = append(e.checkChanges, c)
	return c
}

// visibleCheck returns the check that an id means for the caller, and its instance; nil if there
// is none. A check of the node comes first, so that no instance can take its place.
func (e *edit) visibleCheck(node, id string) (check *record.Check, of *record.Service) {
	if ofNode := e.nodeCheck(node, id).now; ofNode != nil && seesNodeChecks(e.c) {
		return ofNode, nil
	}
	if s := e.instanceWithCheck(node, id); s != nil && sees(e.c, s.now) {
		return registry.LocalCheck(s.now, id), s.now
	}
	return nil, nil
}

// writableNodeCheck is nodeCheck for a caller that must have checks: write.
func (e *edit) writableNodeCheck(node, id string) (*change[record.Check], error) {
	if err := request.Require(e.c, permission.On(acl.Checks, acl.Write)); err != nil {
		e.c.AddSubject([]byte(id))
		return nil, err
	}
	return e.nodeCheck(node, id), nil
}

// node returns the node with a name or a UUID.
func (e *edit) node(name string) *change[record.Node] {
	for _, c := range e.nodeChanges {
		if keys.SameName(c.id, name) || (c.now != nil && c.now.Uuid == name) {
			return c
		}
	}
	n := e.state.NodeNamed(name)
	c := &change[record.Node]{id: name, was: n, now: proto.CloneOf(n)}
	e.nodeChanges = append(e.nodeChanges, c)
	return c
}

// instanceOn returns a copy of an instance for a node. Every stored instance has an address. The
// shared node has none, so an instance without one gets that of the caller's host.
func (e *edit) instanceOn(n *record.Node, instance *record.Service) (s *record.Service, err error) {
	s = proto.CloneOf(instance)
	s.Node = n.Id
	switch {
	case s.Address != "":
	case n.Id == record.SharedNode && e.c.Origin().Remote():
		s.Address, err = hostAddress(e.c, "the instance has no address")
		if err != nil {
			return nil, err
		}
	case n.Id == record.SharedNode:
		s.Address = e.state.Node(e.c.Backend().NodeID()).Address
	default:
		s.Address, s.InheritsAddress = n.Address, true
	}
	return s, locateChecks(e.c, n.Id, s.Checks...)
}

// replaced returns the instance that a registration of s replaces. That must not be a native
// instance of another service, whose owner has chosen an id that is unique only in that service.
func (e *edit) replaced(s *record.Service) (*change[record.Service], error) {
	c := e.instance(s.Node, s.Id)
	old := c.now
	if old == nil && s.Id == registry.MemberService && e.state.Node(s.Node).Member {
		old = &record.Service{Name: registry.MemberService} // it is not stored
	}
	if old == nil || keys.SameName(old.Name, s.Name) {
		return c, nil
	}
	// Later operations of a transaction would see the checks of old, so the refusal cannot wait.
	if err := request.MayWriteService(e.c, old.Name); err != nil {
		e.c.AddSubject([]byte(old.Name))
		return nil, err
	}
	if !old.DependsOnNode {
		return nil, apierror.BadRequest("an instance of another service has the id %q on node %s: choose another id", s.Id, s.Node)
	}
	return c, nil
}

// setInstance replaces c by s, whose id is node-local.
func (e *edit) setInstance(c *change[record.Service], s *record.Service) {
	if old := c.now; old != nil && keys.SameName(old.Name, s.Name) {
		s.Id, s.LocalId, s.Ttl, s.Data = old.Id, old.LocalId, old.Ttl, old.Data
		s.CreateIndex, s.ModifyIndex = old.CreateIndex, old.ModifyIndex
		c.now = s
		return
	}
	for local := s.Id; e.idTaken(s, local); {
		s.Id, s.LocalId = s.Id+"@"+s.Node, local // stored ids are unique within the service
	}
	c.now = s
}

// idTaken reports whether the stored id of s belongs to an instance on another node or with another
// node-local id.
func (e *edit) idTaken(s *record.Service, local string) bool {
	other := e.state.Instance(s.Name, s.Id).Service
	for _, earlier := range e.instanceChanges {
		if earlier.now != nil && keyOf(earlier.now) == keyOf(s) {
			other = earlier.now
		}
	}
	return other != nil && (!keys.SameName(other.Node, s.Node) || registry.ServiceID(other) != local)
}

// freeCheckID removes the check with the id of check from the node of the instance to, or from
// another instance on it. The id of a check is unique on a node, so registering it again moves it.
//
// Programs on different hosts often use one id, and an instance that lost its check would pass for
// ever. So active checks on the shared node may share an id: no client reports their results.
func (e *edit) freeCheckID(to *change[record.Service], check *record.Check) {
	e.nodeCheck(to.node, check.Id).now = nil
	from := e.instanceWithCheck(to.node, check.Id)
	if from == nil || from == to {
		return
	}
	shares := to.node == record.SharedNode && check.Active() && registry.LocalCheck(from.now, check.Id).Active()
	if !shares || !OwnsChecks(e.c, from.now.Name) {
		deleteCheck(from.now, check.Id)
	}
}

// removeCheck removes the result of visibleCheck, and reports whether there was one.
func (e *edit) removeCheck(node, id string) bool {
	check, of := e.visibleCheck(node, id)
	switch {
	case of != nil:
		deleteCheck(of, id)
	case check != nil:
		e.nodeCheck(node, id).now = nil
	}
	return check != nil
}

func deleteCheck(s *record.Service, id string) {
	s.Checks = slices.DeleteFunc(s.Checks, func(check *record.Check) bool { return registry.CheckID(s, check) == id })
}

// setCheck adds a check to an instance, or replaces the one with its node-local id.
func setCheck(s *record.Service, check *record.Check) {
	if i := slices.Index(s.Checks, registry.LocalCheck(s, check.Id)); i >= 0 {
		s.Checks[i] = check
	} else {
		s.Checks = append(s.Checks, check)
	}
}
