package registry

import (
	"cmp"
	"context"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/request"
)

// ReloadError means that a host agent cannot use its files. Its text is for the client.
type ReloadError struct{ error }

// ReloadLocal runs Agent.Reload. It exists only on a host agent, and needs write access to the
// agent. Error: ReloadError.
func (r *Registry) ReloadLocal(ctx context.Context, c *request.Caller) (problems []string, err error) {
	agent, err := r.controlAgent(ctx, c)
	if err != nil {
		return nil, err
	}
	problems, err = agent.Reload(ctx)
	if err != nil {
		return nil, ReloadError{err}
	}
	return problems, nil
}

// LeaveLocal runs Agent.Leave. It exists only on a host agent, and needs write access to the agent.
func (r *Registry) LeaveLocal(ctx context.Context, c *request.Caller) error {
	agent, err := r.controlAgent(ctx, c)
	if err != nil {
		return err
	}
	return agent.Leave()
}

// controlAgent admits a request that controls the host agent itself, and returns that agent. It
// bypasses the cache of tokens, as a registration does.
func (r *Registry) controlAgent(ctx context.Context, c *request.Caller) (Agent, error) {
	agent := r.store.(agentStore).agent
	who, err := agent.Identify(ctx, c.Origin().Secret(), 0)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(request.ReplaceIdentity(c, who), r.RequireAgent(ctx, c, acl.Write)); err != nil {
		return nil, err
	}
	return agent, c.Ticket().Admit()
}
