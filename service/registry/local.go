package registry

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// The operations in this file work on the instances and checks of AgentOf, by their node-local
// ids. They need write access to each service that they change, and checks: write for a check of
// the node and for a check that cannot be confined.

// RegisterLocal registers an instance on the agent, or replaces the one with its id. An empty
// address means the caller's host. Checks that are registered again keep their state. The other
// checks of the old instance remain, and so does its maintenance, unless replaceChecks is set.
func (r *Registry) RegisterLocal(ctx context.Context, c *request.Caller, instance *record.Service, replaceChecks bool) error {
	if err := request.Require(c, permission.OnService(instance.Name, acl.Write)); err != nil {
		return err
	}
	keep := func(*record.Check) bool { return !replaceChecks }
	var old, registered *record.Service
	err := r.store.edit(ctx, c, func(e *registry.Edit) (err error) {
		state := e.Before()
		node := state.Node(r.AgentOf(c))
		old = state.LocalInstance(node.Id, instance.Id).Service
		registered, err = locateInstance(c, state, node, instance)
		if err != nil {
			return err
		}
		return e.Register(registered, keep)
	})
	if err == nil {
		r.logMove(old, registered)
	}
	return err
}

// DeregisterLocal removes an instance. Error: registry.ErrServiceNotFound.
func (r *Registry) DeregisterLocal(ctx context.Context, c *request.Caller, id string) error {
	return r.store.edit(ctx, c, func(e *registry.Edit) error {
		if _, err := e.WritableInstance(r.AgentOf(c), id); err != nil {
			return err
		}
		e.RemoveInstance(r.AgentOf(c), id)
		return nil
	})
}

// RegisterLocalCheck adds a check to an instance, or to the node if instance is empty. A check that
// is registered again keeps its state. Error: registry.ErrServiceNotFound.
func (r *Registry) RegisterLocalCheck(ctx context.Context, c *request.Caller, instance string, definition *record.Check) error {
	return r.store.edit(ctx, c, func(e *registry.Edit) error {
		check := proto.CloneOf(definition)
		if err := locateChecks(c, r.AgentOf(c), check); err != nil {
			return err
		}
		return e.RegisterCheck(r.AgentOf(c), instance, check)
	})
}

// DeregisterLocalCheck removes a check of the node or of an instance. Error: ErrCheckNotFound.
func (r *Registry) DeregisterLocalCheck(ctx context.Context, c *request.Caller, id string) error {
	return r.store.edit(ctx, c, func(e *registry.Edit) error {
		check, _ := e.Check(r.AgentOf(c), id)
		if check == nil {
			return apierror.ErrCheckNotFound
		}
		e.RemoveCheck(r.AgentOf(c), id)
		return nil
	})
}

// UpdateLocalCheck stores the result of a check with a TTL, and renews the TTL. Errors:
// ErrCheckNotFound, ErrNoTTL.
func (r *Registry) UpdateLocalCheck(ctx context.Context, c *request.Caller, id string, result CheckResult) error {
	if err := mayEdit(c); err != nil {
		return err
	}
	// Clients send results all the time, so this node's own state is tried first.
	state, err := r.newest(ctx)
	if err != nil {
		return err
	}
	ref, check := findLocalCheck(c, state, r.AgentOf(c), id)
	if check == nil {
		state, err = r.linearizable(ctx, c)
		if err != nil {
			return err
		}
		ref, check = findLocalCheck(c, state, r.AgentOf(c), id)
	}
	switch {
	case check == nil:
		return apierror.ErrCheckNotFound
	case check.Kind != record.Check_TTL:
		return fmt.Errorf("updating check %q: %w", id, ErrNoTTL)
	}
	if err := request.Require(c, permission.OnChecksOf(ref.Service, acl.Write)); err != nil {
		return err
	}
	return r.storeResult(ctx, c, ref, result)
}

// findLocalCheck is registry.Edit.Check for a state. It copies no record.
func findLocalCheck(c *request.Caller, state *registry.State, node, id string) (CheckRef, *record.Check) {
	if check := state.NodeCheck(node, id); check != nil && seesNode(c, state.Node(node)) {
		return CheckRef{Node: node, ID: id}, check
	}
	if s := state.InstanceWithCheck(node, id).Service; sees(c, s) {
		check := registry.LocalCheck(s, id)
		return CheckRef{Service: s.Name, Instance: s.Id, ID: check.Id}, check
	}
	return CheckRef{}, nil
}
