package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// Profile returns a profile of one node for go tool pprof or go tool trace; use Client.Node to
// choose the node. name is heap, allocs or goroutine with 0 seconds, or profile (the CPU) or trace
// with 1 to 60 seconds. It needs the permission cluster: write, and no leader.
func (c *Client) Profile(ctx context.Context, name string, seconds int) ([]byte, error) {
	req := getRequest("/debug/pprof/" + url.PathEscape(name))
	req.query = url.Values{"seconds": {strconv.Itoa(seconds)}}
	req.extra = time.Duration(seconds) * time.Second
	return c.fetchBytes(ctx, req)
}

// Metrics returns the metrics of one node in Prometheus's text format. It needs cluster: read.
func (c *Client) Metrics(ctx context.Context) ([]byte, error) {
	return c.fetchBytes(ctx, getRequest("/metrics"))
}

// NodeConfig returns the options with which one node has started, as YAML. It needs cluster: write.
func (c *Client) NodeConfig(ctx context.Context) ([]byte, error) {
	return c.fetchBytes(ctx, getRequest("/debug/config"))
}

// LogLevel returns the level of one node's log. It needs cluster: write.
func (c *Client) LogLevel(ctx context.Context) (string, error) {
	out, err := fetch[wire.LogLevel](ctx, c, getRequest("/debug/log-level"))
	return out.Level, err
}

// SetLogLevel sets the level of one node's log to trace, debug, info, warn or error, until the node
// restarts or reloads its configuration. It needs cluster: write, and no leader.
func (c *Client) SetLogLevel(ctx context.Context, level string) error {
	return c.call(ctx, &request{method: http.MethodPut, path: "/debug/log-level", document: wire.LogLevel{Level: level}, harmless: true}, nil)
}

func (c *Client) fetchBytes(ctx context.Context, req *request) ([]byte, error) {
	resp, err := c.do(ctx, req)
	if err != nil {
		return nil, err
	}
	return resp.body, nil
}
