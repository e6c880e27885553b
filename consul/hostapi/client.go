// Package hostapi has the part of the HTTP API that only host agents use: the bodies, which the
// servers share, and the agent's client.
//
// This package is not meant for other modules: its API may change in any release.
package hostapi

import (
	"context"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// dnsTimeout bounds one attempt of ExchangeDNS. Resolvers wait for a few seconds in all.
const dnsTimeout = time.Second

// Client is a host agent's client of the servers. Its errors are those of package apicall. It is
// safe for concurrent use.
type Client struct{ *apicall.Caller }

// New returns a client. It checks the configuration, but sends no request.
func New(cfg apicall.Config, limits apicall.Limits) (*Client, error) {
	caller, err := apicall.NewLimited(cfg, limits)
	if err != nil {
		return nil, err
	}
	return &Client{caller}, nil
}

// WithToken is [apicall.Caller.WithToken] for a Client.
func (c *Client) WithToken(secret string) *Client { return &Client{c.Caller.WithToken(secret)} }

// WithConnectionsOf is [apicall.Caller.WithConnectionsOf] for a Client.
func (c *Client) WithConnectionsOf(owner *Client) *Client {
	return &Client{c.Caller.WithConnectionsOf(owner.Caller)}
}

// WithTimeout is [apicall.Caller.WithTimeout] for a Client.
func (c *Client) WithTimeout(d time.Duration) *Client { return &Client{c.Caller.WithTimeout(d)} }

// Access returns the rules that apply to the client's requests, with or without a token. A cluster
// without tokens responds with the rules of the policy management. ErrOverloaded is not retried.
func (c *Client) Access(ctx context.Context) (access wire.Access, err error) {
	req := &apicall.Request{Method: http.MethodGet, Path: "/acl/rules", Read: true, NoBackoff: true}
	err = c.Call(ctx, req, &access)
	return access, err
}

// RenewHost registers a host and renews its lease. It needs write access to the host.
// ErrHostConflict means that another node has the name or the id, or that the host is not
// registered. Call it within apicall.Hedge.
func (c *Client) RenewHost(ctx context.Context, name string, in HostRenewal) (state HostState, err error) {
	req := &apicall.Request{Method: http.MethodPut, Path: hostPath(name), Document: in, Harmless: true, Hedged: true}
	err = c.Call(ctx, req, &state)
	return state, err
}

// ChangeHost writes or removes a record of a host. Errors: ErrHostConflict; ErrOverloaded and
// ErrDiskFull, which are not retried.
func (c *Client) ChangeHost(ctx context.Context, name string, in HostChange) error {
	req := &apicall.Request{
		Method:    http.MethodPost,
		Path:      hostPath(name) + "/changes",
		Document:  in,
		Harmless:  true,
		NoBackoff: true,
	}
	return c.Call(ctx, req, nil)
}

// LeaveHost takes a host out of discovery, after which the servers remove it. It needs write access
// to the host. Error: ErrHostConflict.
func (c *Client) LeaveHost(ctx context.Context, name string, in HostLeave) error {
	req := &apicall.Request{Method: http.MethodPost, Path: hostPath(name) + "/leave", Document: in, Harmless: true}
	return c.Call(ctx, req, nil)
}

func hostPath(name string) string { return "/hosts/" + url.PathEscape(name) }

// ExchangeDNS sends a DNS query in its wire format, and returns the answer. With a udpSize of 512
// or more, the answer is that over UDP with at most so many bytes; with 0, that over TCP. It has
// the records that the token may read, or with write on a host those of the policy dns.
func (c *Client) ExchangeDNS(ctx context.Context, query []byte, udpSize int) ([]byte, error) {
	req := &apicall.Request{
		Method:      http.MethodPost,
		Path:        "/dns-query",
		ContentType: "application/dns-message",
		Body:        query,
		Read:        true,
	}
	if udpSize != 0 {
		req.Query = url.Values{"udp_size": {strconv.Itoa(udpSize)}}
	}
	// A query that hangs at a recursor must not move the agent's other requests to another server.
	resp, err := c.DoBriefly(ctx, req, dnsTimeout, math.MaxUint16)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
