package catalog

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// The operations in this file work on the instances and checks of Caller.Agent, by their node-local
// ids. They need write access to each service that they change, and checks: write for a check of
// the node and for a check that cannot be confined.

// RegisterLocal registers an instance on the agent, or replaces the one with its id. An empty
// address means the caller's host. Checks that are registered again keep their state. The other
// checks of the old instance remain, unless replaceChecks is set; maintenance remains in any case.
func (r *Registry) RegisterLocal(ctx context.Context, c *request.Caller, instance *record.Service, replaceChecks bool) error {
	if err := request.Require(c, permission.OnService(instance.Name, acl.Write)); err != nil {
		return err
	}
	c.Registers = true
	var old *change[record.Service]
	err := r.edit(ctx, c, func(e *edit) error {
		s, err := e.instanceOn(e.state.Node(AgentOf(c)), instance)
		if err != nil {
			return err
		}
		old, err = e.replaced(s)
		if err != nil {
			return err
		}
		for _, check := range s.Checks {
			e.freeCheckID(old, check)
		}
		for _, check := range old.now.GetChecks() {
			if !replaceChecks || registry.IsMaintenance(check) {
				addMissingCheck(s, check)
			}
		}
		for _, check := range s.Checks {
			copyState(check, old.now.GetChecks()...)
		}
		e.setInstance(old, s)
		old.always = r.backend.Host != nil // the token may be another one
		return nil
	})
	if err == nil {
		r.logMove(old)
	}
	return err
}

// addMissingCheck adds a check that an instance had before, unless s has one with its id.
func addMissingCheck(s *record.Service, check *record.Check) {
	if !slices.ContainsFunc(s.Checks, func(c *record.Check) bool { return c.Id == registry.CheckID(s, check) }) {
		s.Checks = append(s.Checks, check)
	}
}

// copyState gives a check that is registered again the state that it had. old may have nil.
func copyState(check *record.Check, old ...*record.Check) {
	for _, o := range old {
		if check.Continues(o) {
			check.Status, check.Output = o.Status, o.Output
			check.CreateIndex, check.ModifyIndex = o.CreateIndex, o.ModifyIndex
		}
	}
}

// localInstance returns an instance of the agent that the caller may change.
func (e *edit) localInstance(id string) (*change[record.Service], error) {
	s := e.visibleInstance(AgentOf(e.c), id)
	if s.now == nil {
		return nil, registry.ErrServiceNotFound
	}
	return s, request.Check(e.c, permission.OnService(s.now.Name, acl.Write))
}

// DeregisterLocal removes an instance. Error: registry.ErrServiceNotFound.
func (r *Registry) DeregisterLocal(ctx context.Context, c *request.Caller, id string) error {
	return r.edit(ctx, c, func(e *edit) error {
		s, err := e.localInstance(id)
		if err == nil {
			s.now = nil
		}
		return err
	})
}

// RegisterLocalCheck adds a check to an instance, or to the node if instance is empty. A check that
// is registered again keeps its state. Error: registry.ErrServiceNotFound.
func (r *Registry) RegisterLocalCheck(ctx context.Context, c *request.Caller, instance string, definition *record.Check) error {
	return r.edit(ctx, c, func(e *edit) error {
		check := proto.CloneOf(definition)
		if err := locateChecks(c, AgentOf(c), check); err != nil {
			return err
		}
		if instance == "" {
			old, err := e.writableNodeCheck(AgentOf(c), check.Id)
			if err == nil {
				copyState(check, old.was)
				old.now = check
			}
			return err
		}
		s, err := e.localInstance(instance)
		if err != nil {
			return err
		}
		e.freeCheckID(s, check)
		copyState(check, s.now.Checks...)
		setCheck(s.now, check)
		return nil
	})
}

// DeregisterLocalCheck removes a check of the node or of an instance. Error: ErrCheckNotFound.
func (r *Registry) DeregisterLocalCheck(ctx context.Context, c *request.Caller, id string) error {
	return r.edit(ctx, c, func(e *edit) error {
		if !e.removeCheck(AgentOf(c), id) {
			return apierror.ErrCheckNotFound
		}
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
	ref, check := findLocalCheck(c, state, AgentOf(c), id)
	if check == nil {
		state, err = r.linearizable(ctx, c)
		if err != nil {
			return err
		}
		ref, check = findLocalCheck(c, state, AgentOf(c), id)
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
	return storeResult(ctx, c, ref, result)
}

// findLocalCheck is edit.visibleCheck for a state. It copies no record.
func findLocalCheck(c *request.Caller, state *registry.State, node, id string) (CheckRef, *record.Check) {
	if check := state.NodeCheck(node, id); check != nil && seesNodeChecks(c) {
		return CheckRef{Node: node, ID: id}, check
	}
	if s := state.InstanceWithCheck(node, id).Service; sees(c, s) {
		check := registry.LocalCheck(s, id)
		return CheckRef{Service: s.Name, Instance: s.Id, ID: check.Id}, check
	}
	return CheckRef{}, nil
}
