package catalog

import (
	"cmp"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/edit"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// EditFunc makes the changes of one request. It runs again after a conflict, so it must give the
// edit copies of the request's records.
type EditFunc func(*edit.Edit) error

// MayEdit refuses a caller that may change nothing in the registry, before an error reveals whether
// an id exists.
func MayEdit(c *request.Caller) error {
	if c.Allows(permission.On(acl.Checks, acl.Write)) {
		return nil
	}
	return request.Check(c, permission.OnEach(acl.Write, acl.Services))
}

// permissionsOf implements edit.Permissions for a caller.
type permissionsOf struct{ c *request.Caller }

func (p permissionsOf) CanRead(service string) bool {
	return p.c.Allows(permission.OnChecksOf(service, acl.Read))
}

func (p permissionsOf) CanWrite(service string) bool { return registry.OwnsChecks(p.c, service) }

// editError turns an error of an edit.Edit into the one for the client. It returns all other
// errors, and nil, unchanged.
func editError(c *request.Caller, err error) error {
	if invalid, ok := errors.AsType[*edit.InvalidError](err); ok {
		return apierror.BadRequest("%s", invalid)
	}
	denied, ok := errors.AsType[*edit.DeniedError](err)
	if !ok {
		return err
	}
	if denied.Subject != "" {
		c.AddSubject([]byte(denied.Subject))
	}
	// The same test fails again, now with the text that names the permission.
	if denied.Service == edit.NodesAndTheirChecks {
		return cmp.Or(request.Check(c, permission.On(acl.Checks, acl.Write)), err)
	}
	return cmp.Or(request.MayWriteService(c, denied.Service), err)
}

// RunEdit runs fn for a caller on an unfiltered state. The changes are not authorized yet.
func RunEdit(c *request.Caller, state *registrystate.State, fn EditFunc) (*edit.Edit, error) {
	e := edit.New(state, permissionsOf{c})
	return e, editError(c, fn(e))
}

// Confined returns an edit that runs fn, and then ConfineChecks for each changed instance.
func Confined(c *request.Caller, fn EditFunc) EditFunc {
	return func(e *edit.Edit) error {
		if err := fn(e); err != nil {
			return err
		}
		for _, change := range e.Changes().Instances {
			if err := registry.ConfineChecks(c, change.New, change.Old.GetChecks()); err != nil {
				return err
			}
		}
		return nil
	}
}

// Attributed returns an edit that runs fn, and then SetRegistrant for each changed instance.
func Attributed(c *request.Caller, fn EditFunc) EditFunc {
	return func(e *edit.Edit) error {
		if err := fn(e); err != nil {
			return err
		}
		for _, change := range e.Changes().Instances {
			registry.SetRegistrant(c, change.New, change.Old.GetChecks())
		}
		return nil
	}
}

// locateInstance returns a copy of an instance for a node, with its final address and the final
// targets of its checks. Every stored instance has an address. The shared node has none to pass on,
// so an instance without one gets that of the caller's host. self is the node that serves c.
func locateInstance(
	c *request.Caller, self string, state *registrystate.State, n *record.Node, instance *record.Service,
) (*record.Service, error) {
	s := proto.CloneOf(instance)
	s.Node = n.Id
	switch {
	case s.Address != "":
	case n.Id != record.SharedNode:
		registrystate.Place(s, n)
	case c.Origin().Remote():
		address, err := registry.HostAddress(c, "the instance has no address")
		if err != nil {
			return nil, err
		}
		s.Address = address
	default:
		s.Address = state.Node(self).Address
	}
	return s, registry.LocateChecks(c, self, n.Id, s.Checks...)
}

// sees reports whether an instance exists and the caller may read it. Operations treat a hidden
// instance like a missing one.
func sees(c *request.Caller, s *record.Service) bool {
	return s != nil && c.Allows(permission.OnService(s.Name, acl.Read))
}

// seesNode is sees for a node and its stored checks.
func seesNode(c *request.Caller, n *record.Node) bool {
	return n != nil && c.Allows(permission.OnNamed(acl.Nodes, acl.Read).For([]byte(n.Name)))
}
