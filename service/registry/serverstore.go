package registry

import (
	"context"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// Node has the methods of a server that Registry uses.
type Node interface {
	// Newest returns this node's published state, without a request to the leader.
	Newest() (request.StateView, error)
	// LatestRegistry is registry.Follower.Latest.
	LatestRegistry() *registry.State
}

// serverStore reads this node's replica, and writes through the Raft log.
type serverStore struct {
	r    *Registry
	node Node
}

func (s serverStore) agentOf(c *request.Caller) string {
	if c.Origin().Remote() {
		return record.SharedNode
	}
	return s.r.backend.NodeID()
}

func (s serverStore) open(ctx context.Context, c *request.Caller, q Query, filters []fsm.Filter) (*View, error) {
	v, _, err := request.ReadUnfiltered(ctx, c, q.ReadOptions, filters)
	if err != nil {
		return nil, err
	}
	return s.r.ViewOf(ctx, c, v, q)
}

func (s serverStore) openNewest(ctx context.Context, reader request.Principal, namesOnly bool) (*View, error) {
	v, err := s.node.Newest()
	if err != nil {
		return nil, err
	}
	return s.r.ViewOf(ctx, reader, v, Query{namesOnly: namesOnly})
}

func (serverStore) wait(ctx context.Context, c *request.Caller, limit time.Duration, await func(context.Context) error) error {
	_, err := request.Wait(ctx, c, limit, await)
	return err
}

func (s serverStore) edit(ctx context.Context, c *request.Caller, fn editFunc) error {
	if err := mayEdit(c); err != nil {
		return err
	}
	return s.r.proposeEdit(ctx, c, attributed(c, confined(c, fn)), applyBatch)
}

func (serverStore) report(ctx context.Context, c *request.Caller, u *command.CheckUpdate) error {
	_, err := request.ApplyDerived(ctx, c, command.Type_TYPE_CHECK_UPDATE, u)
	return err
}

// applyFunc authorizes and proposes a batch.
type applyFunc func(context.Context, *request.Caller, *command.Batch) (*command.Result, error)

func applyBatch(ctx context.Context, c *request.Caller, b *command.Batch) (*command.Result, error) {
	return request.ApplyDerived(ctx, c, command.Type_TYPE_BATCH, b)
}

// editAttempts is how often an edit is tried while other writes change its records.
const editAttempts = 16

// proposeEdit runs fn and applies its changes as one log entry. If another write has changed one of
// the records in between, the entry has no effect and the edit starts again. Error:
// apierror.ErrContended.
func (r *Registry) proposeEdit(ctx context.Context, c *request.Caller, fn editFunc, apply applyFunc) error {
	for range editAttempts {
		e, err := r.beginEdit(ctx, c)
		if err != nil {
			return err
		}
		if err := fn(e); err != nil {
			return editError(c, err)
		}
		b := batchOf(e.Changes())
		if len(b.Parts) == 0 {
			return nil
		}
		res, err := apply(ctx, c, b)
		if res.GetCode() != command.Result_CAS_CONFLICT {
			return err
		}
	}
	return apierror.ErrContended
}

func (r *Registry) beginEdit(ctx context.Context, c *request.Caller) (*registry.Edit, error) {
	r.AwaitOwnNode(ctx)
	state, err := r.linearizable(ctx, c)
	if err != nil {
		return nil, err
	}
	return registry.NewEdit(state, permissionsOf{c}), nil
}

// latest returns a view for labels and metrics, which must not wait for a restore. It returns
// nil if the server has no state at the moment, and on a host agent. The result needs no Close.
func (r *Registry) latest(reader request.Principal) *View {
	server, ok := r.store.(serverStore)
	if !ok {
		return nil
	}
	state := server.node.LatestRegistry()
	if state == nil {
		return nil
	}
	return &View{state: state, index: state.Index(), reader: reader, level: acl.Read}
}

// NodeName is View.NodeName for the newest state. It does not wait, and returns id if the name
// is not known.
func (r *Registry) NodeName(c *request.Caller, id string) string {
	if v := r.latest(c); v != nil {
		return v.NodeName(id)
	}
	return id
}
