package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/neogan74/konsul/client/wire"
)

// WithToken returns a client with another token, and the same settings, connections and current
// address.
func (c *Client) WithToken(secret string) *Client {
	other := *c
	other.token = secret
	return &other
}

// WithConnectionsOf returns a client with the settings and the current address of c that uses the
// connections of another client. So its requests do not compete with those of c for a connection.
// Both must have the same Config. It is for the host agent.
func (c *Client) WithConnectionsOf(owner *Client) *Client {
	other := *c
	other.http, other.transport = owner.http, owner.transport
	other.byName = owner.byName
	other.probes = owner.probes
	return &other
}

// Access returns the rules that apply to the client's requests, with or without a token. A cluster
// without tokens responds with the rules of the policy management. ErrOverloaded is not retried.
func (c *Client) Access(ctx context.Context) (wire.Access, error) {
	req := getRequest("/acl/rules")
	req.noBackoff = true
	return fetch[wire.Access](ctx, c, req)
}

// RenewHost registers a host and renews its lease. It is for the host agent, and needs write access
// to the host. Error: ErrHostConflict.
func (c *Client) RenewHost(ctx context.Context, name string, in wire.HostRenewal) (wire.HostState, error) {
	return fetch[wire.HostState](ctx, c, &request{method: http.MethodPut, path: "/hosts/" + url.PathEscape(name), document: in, harmless: true})
}

// ChangeHost writes or removes a record of a host. It is for the host agent. Errors:
// ErrHostConflict; ErrOverloaded and ErrDiskFull, which are not retried.
func (c *Client) ChangeHost(ctx context.Context, name string, in wire.HostChange) error {
	return c.call(ctx, &request{method: http.MethodPost, path: "/hosts/" + url.PathEscape(name) + "/changes", document: in, harmless: true, noBackoff: true}, nil)
}

// LeaveHost takes a host out of discovery, after which the servers remove it. It is for the host
// agent, and needs write access to the host. Error: ErrHostConflict.
func (c *Client) LeaveHost(ctx context.Context, name string, in wire.HostLeave) error {
	return c.call(ctx, &request{method: http.MethodPost, path: "/hosts/" + url.PathEscape(name) + "/leave", document: in, harmless: true}, nil)
}
