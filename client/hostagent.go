package client

import (
	"context"
	"fmt"
	"net/http"
	"strings"
)

// ReloadHostAgent makes the host agent at the client's address read its files again. It returns the
// problems of the definitions that the agent does not serve as they are written. It needs write
// access to the host or to its agent.
func (a Admin) ReloadHostAgent(ctx context.Context) (problems []string, err error) {
	var result struct{ Problems []string }
	err = a.client.controlHostAgent(ctx, "reload", &result)
	return result.Problems, err
}

// LeaveHostAgent makes the host agent at the client's address leave the registry and stop. It needs
// write access to the host or to its agent.
func (a Admin) LeaveHostAgent(ctx context.Context) error {
	return a.client.controlHostAgent(ctx, "leave", nil)
}

// controlHostAgent calls an endpoint of /v1/agent, whose errors are plain text. out may be nil.
func (c *Client) controlHostAgent(ctx context.Context, action string, out any) error {
	codeOf := map[int]string{
		http.StatusForbidden:           "forbidden",
		http.StatusNotFound:            "not_found",
		http.StatusInternalServerError: "internal",
	}
	req := &request{Method: http.MethodPut, Path: "/v1/agent/" + action}
	req.Accept = func(status int) bool { return codeOf[status] != "" }
	resp, err := c.do(ctx, req)
	if err != nil {
		return err
	}
	if code := codeOf[resp.Status]; code != "" {
		text := strings.TrimSpace(fmt.Sprintf("%.1000s", resp.Body))
		return &Error{Status: resp.Status, Code: code, Message: text, Op: -1, Address: resp.Address}
	}
	if out == nil {
		return nil
	}
	return req.decode(resp, out)
}
