package registry

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"uuid"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/seq"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Register registers or replaces an instance, and returns the index of the entry. It sets the node
// of s to the shared node. It needs write access to the service, and checks: write for a check that
// cannot be confined.
func (r *Registry) Register(ctx context.Context, c *request.Caller, s *record.Service) (index uint64, err error) {
	if err := request.Require(c, permission.OnService(s.Name, acl.Write)); err != nil {
		return 0, err
	}
	s.Node = record.SharedNode
	if err := LocateChecks(c, r.backend.NodeID(), s.Node, s.Checks...); err != nil {
		return 0, err
	}
	if err := ConfineChecks(c, s, nil); err != nil {
		return 0, err
	}
	SetRegistrant(c, s, nil)
	if state, err := request.NewestRegistry(ctx, r.backend); err == nil { // without a state the id may be ambiguous
		setDistinctID(state, s)
	}
	res, err := request.ApplyDerived(ctx, r.backend, c, s)
	return res.GetIndex(), err
}

// setDistinctID gives a native instance a node-local id with which it takes no id from others.
// Clients such as Fabio join checks by that id, so with the id of another service's instance, the
// maintenance of one would take both out of service. The ids of its checks derive from it.
func setDistinctID(state *registry.State, s *record.Service) {
	other := func(in registry.Instance) bool { return in.Service != nil && !registry.SameInstance(in.Service, s) }
	taken := func(c *record.Check) bool {
		id := registry.CheckID(s, c)
		return state.NodeCheck(s.Node, id) != nil || other(state.InstanceWithCheck(s.Node, id))
	}
	// The instance keeps its present node-local id if it can. An empty one means the stored id.
	before := ""
	if have := state.Instance(s.Name, s.Id).Service; have.GetNode() == s.Node {
		before = have.LocalId
	}
	for _, id := range [...]string{before, s.Id + "@" + s.Name} {
		s.LocalId = id
		collides := other(state.LocalInstance(s.Node, registry.ServiceID(s))) || slices.ContainsFunc(s.Checks, taken)
		if len(id) <= command.MaxIDLen && !collides {
			return
		}
	}
	s.LocalId = uuid.New().String()
}

// Heartbeat restarts the TTL of an instance, if it has one. It needs write access to the service.
// Errors: registry.ErrServiceNotFound, registry.ErrServiceExpired.
func (r *Registry) Heartbeat(ctx context.Context, c *request.Caller, name, id string) (wire.Renewed, error) {
	if err := request.Require(c, permission.OnService(name, acl.Write)); err != nil {
		return wire.Renewed{}, err
	}
	res, err := request.Apply(ctx, r.backend, c, &command.Heartbeat{Name: name, Id: id})
	if err != nil {
		return wire.Renewed{}, withInstance(err, name, id)
	}
	return wire.Renewed{
		Name:         name,
		ID:           id,
		ExpiresIn:    wire.Duration(res.Ttl),
		RestoreIndex: r.backend.RestoreIndex(),
	}, nil
}

// withInstance adds the id to registry.ErrServiceNotFound, because the service may have other
// instances.
func withInstance(err error, name, id string) error {
	if id == "" || !errors.Is(err, registry.ErrServiceNotFound) {
		return err
	}
	return fmt.Errorf("%w: %q has no instance %q", err, name, id)
}

// Deregister removes an instance. An empty id means the only instance of the service, and is
// bad_request if there are several. It returns the number of removed instances, without the expired
// ones, and the index of the entry. It needs write access to the service. Error:
// registry.ErrServiceNotFound.
func (r *Registry) Deregister(
	ctx context.Context, c *request.Caller, name, id string,
) (deleted, index uint64, err error) {
	if id == "" {
		return r.deregisterAtMost(ctx, c, name, 1, apierror.BadRequest("service %q has several instances, "+
			"and none was removed: name one with id=ID, or remove all with all=true", name))
	}
	return r.deregister(ctx, c, &command.ServiceDelete{Name: name, Id: id})
}

// DeregisterAll is Deregister for all instances of a service.
func (r *Registry) DeregisterAll(ctx context.Context, c *request.Caller, name string) (deleted, index uint64, _ error) {
	return r.deregister(ctx, c, &command.ServiceDelete{Name: name})
}

func (r *Registry) deregister(
	ctx context.Context, c *request.Caller, m *command.ServiceDelete,
) (deleted, index uint64, err error) {
	if err := request.Require(c, permission.OnService(m.Name, acl.Write)); err != nil {
		return 0, 0, err
	}
	res, err := request.Apply(ctx, r.backend, c, m)
	return res.GetCount(), res.GetIndex(), withInstance(err, m.Name, m.Id)
}

// deregisterAtMost removes the instances of a service, or returns tooMany if there are more than
// limit. It counts hidden instances, too. An instance that registers after the count stays.
func (r *Registry) deregisterAtMost(
	ctx context.Context, c *request.Caller, name string, limit int, tooMany error,
) (deleted, index uint64, err error) {
	if err := request.Require(c, permission.OnService(name, acl.Write)); err != nil {
		return 0, 0, err
	}
	state, err := request.LinearizableRegistry(ctx, r.backend, c)
	if err != nil {
		return 0, 0, err
	}
	if state.Service(name).Instances > limit {
		return 0, 0, tooMany
	}
	res, err := request.ApplyDerived(ctx, r.backend, c, &command.ServiceDelete{Name: name, UpTo: max(state.Index(), 1)})
	return res.GetCount(), res.GetIndex(), err
}

// InstancesQuery returns the query for the instances of a service. It needs read access to the
// service.
func InstancesQuery(name string, o request.ReadOptions) Query {
	return Query{ReadOptions: o, Scope: registry.Scope{Service: name}, needs: new(permission.OnService(name, acl.Read))}
}

// ListQuery returns the query for a list of services. It needs read access to some service.
// List access is enough for the names without a selection, which would reveal more.
func ListQuery(o request.ReadOptions, s Selection, namesOnly bool) Query {
	selectsAll := s.Worst == 0 && len(s.Tags)+len(s.Meta) == 0
	q := Query{ReadOptions: o, namesOnly: namesOnly && selectsAll}
	q.Scope.Names = q.namesOnly
	q.needs = new(permission.OnEach(q.level(), acl.Services))
	return q
}

// Select returns the selected instances of a service, ordered by id.
func (v *View) Select(name string, s Selection) iter.Seq[registry.Instance] {
	return seq.Where(v.Instances(name), s.Matches)
}

// Exists returns nil if a service has an instance. Errors: registry.ErrServiceNotFound,
// registry.ErrServiceExpired.
func (v *View) Exists(name string) error {
	if v.Service(name).Instances > 0 {
		return nil
	}
	if v.shows(name) && v.state.HasExpired(name) {
		return registry.ErrServiceExpired
	}
	return registry.ErrServiceNotFound
}
