package harness

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// ConsulClient has the methods of Client for sessions and locks, and sends them to /v1. It
// translates refusals to the *APIError of the native API, so that one checker serves both.
type ConsulClient struct{ native *Client }

// Consul returns a client of the same node for /v1.
func (c *Client) Consul() ConsulClient { return ConsulClient{c} }

// put sends a request. ifFalse is the code of the error for the response "false".
func (c ConsulClient) put(ctx context.Context, target string, body []byte, ifFalse string) (*Response, error) {
	a, err := c.native.Do(ctx, http.MethodPut, "/v1"+target, body)
	if err != nil {
		return nil, err
	}
	switch text := string(a.Body); {
	case text == "false":
		return nil, &APIError{Method: a.Method, Target: a.Target, Status: http.StatusConflict, Code: ifFalse}
	case a.Status == http.StatusNotFound, strings.HasPrefix(text, "invalid session"):
		return nil, &APIError{
			Method: a.Method,
			Target: a.Target,
			Status: http.StatusNotFound,
			Code:   "session_not_found",
			Text:   text,
		}
	case a.Status != http.StatusOK: // the status does not say whether the write was applied
		return nil, fmt.Errorf("PUT %s: %d %s", a.Target, a.Status, text)
	}
	return a, nil
}

// CreateSession creates a session that depends on no check, and returns its id.
func (c ConsulClient) CreateSession(ctx context.Context, ttl, lockDelay time.Duration) (string, error) {
	a, err := c.put(ctx, "/session/create",
		fmt.Appendf(nil, `{"TTL":%q,"LockDelay":%q,"NodeChecks":[]}`, ttl, lockDelay), "")
	if err != nil {
		return "", err
	}
	var out struct{ ID string }
	err = a.JSON(&out)
	return out.ID, err
}

// RenewSession restarts the TTL of a session.
func (c ConsulClient) RenewSession(ctx context.Context, id string) error {
	_, err := c.put(ctx, "/session/renew/"+id, nil, "")
	return err
}

// DestroySession ends a session.
func (c ConsulClient) DestroySession(ctx context.Context, id string) error {
	_, err := c.put(ctx, "/session/destroy/"+id, nil, "")
	return err
}

// Acquire locks a key for a session, writes value and returns the lock_index, which only the native
// API shows. If the session has ended in between, that may be the next holder's.
func (c ConsulClient) Acquire(ctx context.Context, key, session string, value []byte) (uint64, error) {
	if _, err := c.put(ctx, KeyPath(key)+"?acquire="+session, value, "lock_held"); err != nil {
		return 0, err
	}
	e, err := c.native.Read(ctx, key, "")
	return e.LockIndex, err
}

// Release releases a session's lock on a key.
func (c ConsulClient) Release(ctx context.Context, key, session string) error {
	_, err := c.put(ctx, KeyPath(key)+"?release="+session, nil, "not_holder")
	return err
}
