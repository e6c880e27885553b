// Package catalog has the operations on the registry that only Consul's clients and host agents
// use: writes by node-local ids (see registry.ServiceID), nodes that are not members, the leases of
// hosts, and user events. Like those of package service, they decide about permissions and know no
// HTTP. See consul/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package catalog

import (
	"context"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// Server has the operations that need the replicated registry. A change is committed when its
// operation returns without an error.
type Server struct {
	*Agent
	backend *request.Backend
	store   replica
	events  registrystate.EventCache
	// eventFilters has the one slot for recipientsOf.
	eventFilters *fair.Pool
}

// NewServer returns the operations of a node. It starts no goroutine.
func NewServer(svc *service.Service) *Server {
	store := replica{svc.Backend, svc.Registry}
	return &Server{
		Agent:        NewAgent(store, svc.Config().Logger),
		backend:      svc.Backend,
		store:        store,
		eventFilters: fair.NewPool(1),
	}
}

// replica is the Store of a server. It reads this node's state, and writes through the Raft log.
type replica struct {
	backend  *request.Backend
	registry *registry.Registry
}

func (s replica) NodeID() string { return s.backend.NodeID() }

func (s replica) AgentOf(c *request.Caller) string { return s.registry.AgentOf(c) }

func (s replica) Newest(ctx context.Context) (*registrystate.State, error) {
	return request.NewestRegistry(ctx, s.backend)
}

func (s replica) Linearizable(ctx context.Context, c *request.Caller) (*registrystate.State, error) {
	return request.LinearizableRegistry(ctx, s.backend, c)
}

func (s replica) Edit(ctx context.Context, c *request.Caller, fn EditFunc) error {
	if err := MayEdit(c); err != nil {
		return err
	}
	return s.proposeEdit(ctx, c, Attributed(c, Confined(c, fn)), applyBatch)
}

func (s replica) Report(ctx context.Context, c *request.Caller, u *command.CheckUpdate) error {
	_, err := request.ApplyDerived(ctx, s.backend, c, u)
	return err
}

// applyFunc authorizes and proposes a batch.
type applyFunc func(context.Context, *request.Backend, *request.Caller, *command.Batch) (*command.Result, error)

func applyBatch(
	ctx context.Context, backend *request.Backend, c *request.Caller, b *command.Batch,
) (*command.Result, error) {
	return request.ApplyDerived(ctx, backend, c, b)
}

// proposeEdit runs fn and applies its changes as one log entry. If another write has changed one of
// the records in between, the entry has no effect and the edit starts again. Error:
// apierror.ErrContended.
func (s replica) proposeEdit(ctx context.Context, c *request.Caller, fn EditFunc, apply applyFunc) error {
	for range registry.EditAttempts {
		state, err := s.stateForEdit(ctx, c)
		if err != nil {
			return err
		}
		e, err := RunEdit(c, state, fn)
		if err != nil {
			return err
		}
		b := registry.BatchOf(e.Changes())
		if len(b.Parts) == 0 {
			return nil
		}
		res, err := apply(ctx, s.backend, c, b)
		if res.GetCode() != command.Result_CAS_CONFLICT {
			return err
		}
	}
	return apierror.ErrContended
}

func (s replica) stateForEdit(ctx context.Context, c *request.Caller) (*registrystate.State, error) {
	s.registry.AwaitOwnNode(ctx)
	return s.Linearizable(ctx, c)
}
