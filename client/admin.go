package client

import (
	"context"
	"net/http"

	"github.com/neogan74/konsul/client/wire"
)

// Admin has the calls that inspect and maintain one node or host agent. [Client.Admin] returns it.
// A client with several addresses calls any of them, so choose one with [Cluster.Node].
type Admin struct{ client *Client }

// Admin returns the operators' calls for the health, the diagnosis and the disk of one node.
func (c *Client) Admin() Admin { return Admin{c} }

// The types of the health report.
type (
	// Health is the health of a node.
	Health = wire.Health
	// PersistenceHealth is the health of a node's engine.
	PersistenceHealth = wire.PersistenceHealth
)

// Health returns the health of a node. An unhealthy node is not an error.
func (a Admin) Health(ctx context.Context) (Health, error) {
	req := &request{Method: http.MethodGet, Path: "/health", Read: true,
		Accept: func(status int) bool { return status == http.StatusServiceUnavailable }}
	return a.client.fetch[Health](ctx, req)
}

// Live reports whether a node's process responds.
func (a Admin) Live(ctx context.Context) error {
	return a.client.call(ctx, getRequest("/health/live"), nil)
}

// Ready returns nil if a node knows a leader, is caught up and does not wait for its vote, else
// ErrNotReady or ErrNoLeader. It does not wait.
func (a Admin) Ready(ctx context.Context) error {
	req := getRequest("/health/ready")
	req.NoRetry = true
	return a.client.call(ctx, req, nil)
}
