package registry

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Maintain begins or ends the maintenance of an instance on any node. It needs write access to the
// service. Error: registry.ErrServiceNotFound.
func (r *Registry) Maintain(ctx context.Context, c *request.Caller, name, id string, m registry.Maintenance) error {
	if err := request.Require(c, permission.OnService(name, acl.Write)); err != nil {
		return err
	}
	r.AwaitOwnNode(ctx)
	for range EditAttempts {
		state, err := request.LinearizableRegistry(ctx, r.backend, c)
		if err != nil {
			return err
		}
		stored := state.Instance(name, id).Service
		if stored == nil {
			return withInstance(registry.ErrServiceNotFound, name, id)
		}
		change := &registry.Change[*record.Service]{Old: stored, New: proto.CloneOf(stored)}
		m.Apply(change.New, stored)
		if !change.Unchanged() {
			SetRegistrant(c, change.New, stored.Checks)
		}
		b := &command.Batch{UseReserve: true}
		addInstance(b, change)
		if len(b.Parts) == 0 {
			return nil
		}
		res, err := request.ApplyDerived(ctx, r.backend, c, b)
		if res.GetCode() != command.Result_CAS_CONFLICT {
			return err
		}
	}
	return apierror.ErrContended
}
