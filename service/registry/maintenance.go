package registry

import (
	"context"

	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Maintain begins or ends the maintenance of an instance on any node. It needs write access to the
// service. Error: registry.ErrServiceNotFound.
func (r *Registry) Maintain(ctx context.Context, c *request.Caller, name, id string, m registry.Maintenance) error {
	if err := request.Require(c, permission.OnService(name, acl.Write)); err != nil {
		return err
	}
	return r.store.edit(ctx, c, func(e *registry.Edit) error {
		return withInstance(e.Maintain(name, id, m), name, id)
	})
}

// MaintainLocal is Maintain for an instance of the caller's agent, by its node-local id.
func (r *Registry) MaintainLocal(ctx context.Context, c *request.Caller, id string, m registry.Maintenance) error {
	return r.store.edit(ctx, c, func(e *registry.Edit) error {
		s, err := e.WritableInstance(r.AgentOf(c), id)
		if err != nil {
			return err
		}
		return e.Maintain(s.Name, s.Id, m)
	})
}

// MaintainNode begins or ends the maintenance of the caller's agent. It needs checks: write, and
// for the shared node also cluster: write.
func (r *Registry) MaintainNode(ctx context.Context, c *request.Caller, m registry.Maintenance) error {
	return r.store.edit(ctx, c, func(e *registry.Edit) error {
		return e.MaintainNode(r.AgentOf(c), m)
	})
}
