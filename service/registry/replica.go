package registry

import (
	"context"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/request"
)

// Node has the methods of a server that Registry uses.
type Node interface {
	// Newest returns this node's published state, without a request to the leader.
	Newest() (request.StateView, error)
	// LatestRegistry is registry.Follower.Latest.
	LatestRegistry() *registry.State
}

// replica is the Source that reads this node's state.
type replica struct{ *Registry }

func (s replica) Open(ctx context.Context, c *request.Caller, q Query, filters []fsm.Filter) (*View, error) {
	v, _, err := request.ReadUnfiltered(ctx, s.backend, c, q.ReadOptions, filters)
	if err != nil {
		return nil, err
	}
	return s.ViewOf(ctx, c, v, q)
}

func (s replica) OpenNewest(ctx context.Context, reader request.Principal) (*View, error) {
	v, err := s.node.Newest()
	if err != nil {
		return nil, err
	}
	return s.ViewOf(ctx, reader, v, Query{})
}

func (s replica) Wait(
	ctx context.Context, c *request.Caller, limit time.Duration, await func(context.Context) error,
) error {
	_, err := request.Wait(ctx, s.backend, c, limit, await)
	return err
}

// latest returns a view for labels and metrics, which must not wait for a restore. It returns
// nil if the server has no state at the moment. The result needs no Close.
func (r *Registry) latest(reader request.Principal) *View {
	state := r.node.LatestRegistry()
	if state == nil {
		return nil
	}
	return ViewOfState(state, reader)
}

// NodeName is View.NodeName for the newest state. It does not wait, and returns id if the name
// is not known.
func (r *Registry) NodeName(c *request.Caller, id string) string {
	if v := r.latest(c); v != nil {
		return v.NodeName(id)
	}
	return id
}
