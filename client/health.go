package client

import (
	"context"
	"net/http"

	"github.com/neogan74/konsul/client/wire"
)

// The types of the health report.
type (
	// Health is the health of a node.
	Health = wire.Health
	// PersistenceHealth is the health of a node's engine.
	PersistenceHealth = wire.PersistenceHealth
)

// Health returns the health of a node. An unhealthy node is not an error.
func (c *Client) Health(ctx context.Context) (Health, error) {
	req := &request{method: http.MethodGet, path: "/health", read: true,
		accept: func(status int) bool { return status == http.StatusServiceUnavailable }}
	return fetch[Health](ctx, c, req)
}

// Live reports whether a node's process responds.
func (c *Client) Live(ctx context.Context) error {
	return c.call(ctx, getRequest("/health/live"), nil)
}

// Ready returns nil if a node knows a leader, is caught up and does not wait for its vote, else
// ErrNotReady or ErrNoLeader. It does not wait.
func (c *Client) Ready(ctx context.Context) error {
	once := *c
	once.retryTimeout = 0
	return once.call(ctx, getRequest("/health/ready"), nil)
}
