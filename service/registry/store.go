package registry

import (
	"context"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/request"
)

// store is where a Registry reads and writes its records: the replicated state on a server, and the
// host's own records on a host agent. The rules for changing them are in registry.Edit.
type store interface {
	// agentOf implements Registry.AgentOf.
	agentOf(c *request.Caller) string

	// open returns the view that q selects, and sets the caller's position. The view may have
	// only the service of q.Scope.
	open(ctx context.Context, c *request.Caller, q Query, filters []fsm.Filter) (*View, error)
	// openNewest returns the newest view that this node has, without a request to the leader. It
	// does not check whether the token of reader is still valid.
	openNewest(ctx context.Context, reader request.Principal, namesOnly bool) (*View, error)
	// wait runs await, the wait of a blocking query, for at most limit.
	wait(ctx context.Context, c *request.Caller, limit time.Duration, await func(context.Context) error) error

	// edit runs fn on the current state, authorizes its changes, and writes all or none of them.
	// They are durable on return.
	edit(ctx context.Context, c *request.Caller, fn editFunc) error
	// report stores the result of a check that the caller may write, and renews its TTL.
	report(ctx context.Context, c *request.Caller, u *command.CheckUpdate) error
}

// linearizable returns the state after all acknowledged writes. It also has the data which the
// caller may not read, so it must not leave this package.
func (r *Registry) linearizable(ctx context.Context, c *request.Caller) (*registry.State, error) {
	return unfiltered(r.store.open(ctx, c, Query{}, nil))
}

// newest returns this node's newest state, unfiltered and without a request to the leader.
func (r *Registry) newest(ctx context.Context) (*registry.State, error) {
	return unfiltered(r.store.openNewest(ctx, fixedIdentity{request.Everyone}, false))
}

func unfiltered(v *View, err error) (*registry.State, error) {
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.state, nil
}
