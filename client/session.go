package client

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// Behavior says what happens to the keys of a session that ends.
type Behavior string

// The behaviors; the default is to release the keys.
const (
	ReleaseKeys Behavior = wire.ReleaseKeys
	DeleteKeys  Behavior = wire.DeleteKeys
)

// SessionSpec is a session to create.
type SessionSpec struct {
	// Name is for display.
	Name string
	// TTL is how long it exists without RenewSession; 0 = until it is destroyed.
	TTL time.Duration
	// Behavior: "" = ReleaseKeys.
	Behavior Behavior
	// LockDelay is the time after the end of the session in which its keys cannot be acquired, so
	// that the former holder can notice. 0 = the server's default, 15 s; negative = none.
	LockDelay time.Duration
}

// Session is a session, which can hold keys.
type Session struct {
	ID, Name string
	// Owner is the name of the token that created it. Only tokens with this name, and operators,
	// may use or end it; "" = anyone with the permission.
	Owner string
	// Node is the node that created it.
	Node      string
	TTL       time.Duration
	ExpiresIn time.Duration // 0 = it has no TTL
	Behavior  Behavior
	LockDelay time.Duration
	// Held is how many keys it holds.
	Held                     uint64
	CreateIndex, ModifyIndex uint64
}

// CreateSession creates a session. Only ID, TTL and ModifyIndex of the result are always set. If
// the outcome is unknown, an unused session may exist until its TTL has passed; an IdempotencyKey
// prevents that.
func (c *Client) CreateSession(ctx context.Context, s SessionSpec, options ...WriteOption) (Session, error) {
	doc := wire.SessionSpec{TTL: wire.Duration(s.TTL), Behavior: optional(string(s.Behavior)), Name: s.Name}
	if s.LockDelay != 0 {
		doc.LockDelay = new(wire.Duration(max(s.LockDelay, 0)))
	}
	req := &request{Method: http.MethodPost, Path: "/sessions", Document: doc}
	return c.fetch[Session](ctx, req.applyWrite(options))
}

// RenewSession renews the TTL of a session; ErrSessionNotFound if it has ended.
func (c *Client) RenewSession(ctx context.Context, id string) error {
	return c.renewSession(ctx, id, false)
}

// renewSession is RenewSession with a value for Request.Hedged.
func (c *Client) renewSession(ctx context.Context, id string, hedged bool) error {
	path, err := sessionPath(id)
	if err != nil {
		return err
	}
	return c.call(ctx, &request{Method: http.MethodPut, Path: path + "/renew", Harmless: true, Hedged: hedged}, nil)
}

// DestroySession ends a session: its keys are released or deleted, and the lock delay
// begins. ErrSessionNotFound if it has ended already.
func (c *Client) DestroySession(ctx context.Context, id string, options ...WriteOption) error {
	path, err := sessionPath(id)
	if err != nil {
		return err
	}
	return c.call(ctx, (&request{Method: http.MethodDelete, Path: path}).applyWrite(options), nil)
}

// EndLockDelay ends the lock delay of a key, so that a session can acquire it at once. Make sure
// first that the former holder has stopped. The result is false if the key had no delay. The token
// needs sessions: write and cluster: write.
func (c *Client) EndLockDelay(ctx context.Context, key string) (bool, error) {
	ended, err := c.endLockDelays(ctx, "key", key)
	return ended > 0, err
}

// EndLockDelays is EndLockDelay for all keys with a prefix; "" = every key. It returns the number
// of delays that it has ended. After ErrOutcomeUnknown some may remain, so call it again.
func (c *Client) EndLockDelays(ctx context.Context, prefix string) (int, error) {
	if prefix == "" {
		return c.endLockDelays(ctx, "all", "true")
	}
	return c.endLockDelays(ctx, "prefix", prefix)
}

func (c *Client) endLockDelays(ctx context.Context, parameter, value string) (int, error) {
	req := &request{Method: http.MethodDelete, Path: "/lock-delays"}
	req.set(parameter, value)
	result, err := c.fetch[wire.LockDelaysEnded](ctx, req)
	return int(result.Ended), err
}

// Session reads one session; ErrSessionNotFound.
func (c *Client) Session(ctx context.Context, id string, options ...ReadOption) (Session, error) {
	path, err := sessionPath(id)
	if err != nil {
		return Session{}, err
	}
	return c.fetch[Session](ctx, getRequest(path).applyRead(options))
}

// Sessions lists the sessions.
func (c *Client) Sessions(ctx context.Context, options ...ReadOption) ([]Session, error) {
	var response struct {
		Sessions []Session `json:"sessions"`
	}
	err := c.call(ctx, getRequest("/sessions").applyRead(options), &response)
	return response.Sessions, err
}

// MarshalJSON encodes the session as the HTTP API does.
func (s Session) MarshalJSON() ([]byte, error) {
	return marshalPlain(wire.Session{
		ID:          s.ID,
		Name:        s.Name,
		Owner:       s.Owner,
		Node:        s.Node,
		TTL:         wire.Duration(s.TTL),
		ExpiresIn:   optional(wire.Duration(s.ExpiresIn)),
		Behavior:    string(s.Behavior),
		LockDelay:   wire.Duration(s.LockDelay),
		Held:        s.Held,
		CreateIndex: s.CreateIndex,
		ModifyIndex: s.ModifyIndex,
	})
}

// UnmarshalJSON decodes a session of the HTTP API.
func (s *Session) UnmarshalJSON(b []byte) error {
	var w wire.Session
	if err := json.Unmarshal(b, &w); err != nil {
		return err
	}
	*s = Session{
		ID:          w.ID,
		Name:        w.Name,
		Owner:       w.Owner,
		Node:        w.Node,
		TTL:         time.Duration(w.TTL),
		ExpiresIn:   time.Duration(valueOf(w.ExpiresIn)),
		Behavior:    Behavior(w.Behavior),
		LockDelay:   time.Duration(w.LockDelay),
		Held:        w.Held,
		CreateIndex: w.CreateIndex,
		ModifyIndex: w.ModifyIndex,
	}
	return nil
}

func sessionPath(id string) (string, error) {
	if id == "" {
		return "", apicall.BadRequest("the session id is empty")
	}
	return "/sessions/" + escape(id, false), nil
}
