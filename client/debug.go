package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// Profile returns a profile of one node for go tool pprof or go tool trace; use Cluster.Node to
// choose the node. name is profile (the CPU) or trace with 1 to 60 seconds, or heap, allocs or
// goroutine. For the last three, seconds above 0 selects the change during that time.
//
// It needs the permission cluster: write, and no leader.
func (a Admin) Profile(ctx context.Context, name string, seconds int) ([]byte, error) {
	req := getRequest("/debug/pprof/" + url.PathEscape(name))
	req.Query = url.Values{"seconds": {strconv.Itoa(seconds)}}
	req.Extra = time.Duration(seconds) * time.Second
	return a.client.fetchBytes(ctx, req)
}

// Metrics returns the metrics of one node in Prometheus's text format. It needs cluster: read.
func (a Admin) Metrics(ctx context.Context) ([]byte, error) {
	return a.client.fetchBytes(ctx, getRequest("/metrics"))
}

// Config returns the options with which one node has started, as YAML. It needs cluster: write.
func (a Admin) Config(ctx context.Context) ([]byte, error) {
	return a.client.fetchBytes(ctx, getRequest("/debug/config"))
}

// LogLevel returns the level of one node's log. It needs cluster: write.
func (a Admin) LogLevel(ctx context.Context) (string, error) {
	out, err := a.client.fetch[wire.LogLevel](ctx, getRequest("/debug/log-level"))
	return out.Level, err
}

// SetLogLevel sets the level of one node's log to trace, debug, info, warn or error, until the node
// restarts or reloads its configuration. It needs cluster: write, and no leader.
func (a Admin) SetLogLevel(ctx context.Context, level string) error {
	req := &request{
		Method:   http.MethodPut,
		Path:     "/debug/log-level",
		Document: wire.LogLevel{Level: level},
		Harmless: true,
	}
	return a.client.call(ctx, req, nil)
}

func (c *Client) fetchBytes(ctx context.Context, req *request) ([]byte, error) {
	resp, err := c.do(ctx, req)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
