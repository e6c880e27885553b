package catalog

import (
	"cmp"
	"context"
	"strings"

	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Maintenance begins or ends the maintenance of an instance or a node. During maintenance it has
// a critical check, whose id and texts are Consul's.
type Maintenance struct {
	Enable bool
	// Reason is shown in the notes of the check; "" = a default text.
	Reason string
}

// Maintain begins or ends the maintenance of an instance on any node. It needs write access to the
// service. Error: registry.ErrServiceNotFound.
func (r *Registry) Maintain(ctx context.Context, c *request.Caller, name, id string, m Maintenance) error {
	if err := request.Require(c, permission.OnService(name, acl.Write)); err != nil {
		return err
	}
	return r.edit(ctx, c, func(e *edit) error {
		s := e.state.Instance(name, id).Service
		if s == nil {
			return withInstance(registry.ErrServiceNotFound, name, id)
		}
		m.applyTo(e, e.track(s.Node, registry.ServiceID(s), s))
		return nil
	})
}

// MaintainLocal is Maintain for an instance of the caller's agent, by its node-local id.
func (r *Registry) MaintainLocal(ctx context.Context, c *request.Caller, id string, m Maintenance) error {
	return r.edit(ctx, c, func(e *edit) error {
		s, err := e.localInstance(id)
		if err == nil {
			m.applyTo(e, s)
		}
		return err
	})
}

// MaintainNode begins or ends the maintenance of the caller's agent. It needs checks: write, and
// for the shared node also cluster: write.
func (r *Registry) MaintainNode(ctx context.Context, c *request.Caller, m Maintenance) error {
	return r.edit(ctx, c, func(e *edit) error {
		check, err := e.writableNodeCheck(AgentOf(c), registry.NodeMaintenance)
		if err != nil {
			return err
		}
		check.now, e.useReserve = nil, true
		if m.Enable {
			check.now = m.check(registry.NodeMaintenance, "Node Maintenance Mode", "node")
		}
		return nil
	})
}

func (m Maintenance) applyTo(e *edit, s *change[record.Service]) {
	e.useReserve = true
	id := registry.ServiceMaintenance + s.id
	if m.Enable {
		setCheck(s.now, m.check(id, "Service Maintenance Mode", "service"))
	} else {
		deleteCheck(s.now, id)
	}
}

func (m Maintenance) check(id, name, subject string) *record.Check {
	reason := cmp.Or(strings.ToValidUTF8(m.Reason, "\uFFFD"),
		"Maintenance mode is enabled for this "+subject+", but no reason was provided. This is a default message.")
	return &record.Check{Id: id, NodeScoped: true, Name: name, Notes: reason, Kind: record.Check_PASSIVE, Status: record.Status_CRITICAL}
}
