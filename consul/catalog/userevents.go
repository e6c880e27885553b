package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// MaxEventPayload bounds the payload of a user event, in bytes.
const MaxEventPayload = command.MaxEventPayload

// MaxEventFilter bounds each filter of a user event, in bytes.
const MaxEventFilter = command.MaxDescriptionLen

// FireEvent stores a user event, and sets its id. It needs write access to the events with its
// name. The event is committed when FireEvent returns.
//
// The filters of e are regular expressions, whose size the caller must have limited. They select
// the agents once, here. A watcher finds its position by the last event that it has seen, so it
// would handle old events again if its list changed with later registrations.
func (s *Server) FireEvent(ctx context.Context, c *request.Caller, e *record.UserEvent) error {
	if err := request.Require(c, permission.OnEvent(e.Name, acl.Write)); err != nil {
		return err
	}
	recipients, err := s.recipientsOf(ctx, c, e)
	if err != nil {
		return err
	}
	e.Id = registry.NewID(c, "event")
	_, err = request.ApplyDerived(ctx, s.backend, c, &command.UserEvent{
		Id: e.Id, Name: e.Name, Payload: e.Payload,
		NodeFilter: e.NodeFilter, ServiceFilter: e.ServiceFilter, TagFilter: e.TagFilter, Recipients: recipients,
	})
	return err
}

// Events returns the user events of the caller's agent, the oldest first, and the index of the
// read. It omits an event unless the caller may read the events with its name. The records are
// shared, and must not be changed.
func (s *Server) Events(
	ctx context.Context, c *request.Caller, o request.ReadOptions,
) ([]*record.UserEvent, uint64, error) {
	v, _, err := s.backend.Read(ctx, c, o, fsm.Filter{UserEvents: true})
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	all, err := v.UserEvents(&s.events, cmp.Or(c.Host(), s.AgentOf(c)))
	hidden := func(e *record.UserEvent) bool { return !c.Allows(permission.OnEvent(e.Name, acl.Read)) }
	return slices.DeleteFunc(all, hidden), v.Index(), err
}
