package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
)

// PutResult is the result of a put.
type PutResult struct {
	// ModifyIndex is the index of this write, CreateIndex of the one that created the key.
	ModifyIndex uint64 `json:"modify_index"`
	CreateIndex uint64 `json:"create_index"`
	// LockIndex of an Acquire is the index at which its session became the holder: a
	// fencing token that only grows from holder to holder.
	LockIndex uint64 `json:"lock_index,omitempty"`
}

// Get reads a key; ErrNotFound if it does not exist.
func (c *Client) Get(ctx context.Context, key string, options ...ReadOption) (Entry, error) {
	if err := checkKey(key); err != nil {
		return Entry{}, err
	}
	req := &request{Method: http.MethodGet, Path: keyPath(key)}
	req.BulkOp = kvproto.Op{Op: "get", Key: []byte(key)}
	found, err := c.fetch[getResponse](ctx, req.applyRead(options))
	if err != nil {
		return Entry{}, err
	}
	found.Key = key
	return found.Entry, nil
}

// Put writes a key. Options: CAS, Flags, TTL, Message, IdempotencyKey, WithMeta.
func (c *Client) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (PutResult, error) {
	if value == nil {
		value = []byte{}
	}
	return c.put(ctx, key, value, options)
}

// Add atomically adds delta, which may be negative, to the decimal integer in a key, and returns
// the sum. A missing key counts as 0. The key keeps its flags, its lock and its TTL. The errors
// ErrNotInteger and ErrOverflow change nothing. Options: TTL, CAS, Message, IdempotencyKey,
// WithMeta.
//
// The option TTL applies only if the key has none, so this counts the requests of one minute:
//
//	n, err := c.Add(ctx, "rate/"+user, 1, client.TTL(time.Minute))
//
// After ErrOutcomeUnknown, another call may add twice. With IdempotencyKey or
// Config.AutoIdempotency, the client repeats the request safely and returns the first sum.
func (c *Client) Add(ctx context.Context, key string, delta int64, options ...WriteOption) (int64, error) {
	if err := checkKey(key); err != nil {
		return 0, err
	}
	req := &request{Method: http.MethodPost, Path: "/add"}
	req.BulkOp = kvproto.Op{Op: "add", Key: []byte(key), Delta: &delta}
	req.set("key", key)
	req.set("delta", strconv.FormatInt(delta, 10))
	result, err := c.fetch[OpResult](ctx, req.applyWrite(options))
	return result.Sum, err
}

// Acquire writes a key and makes the session its holder. Errors: ErrLockHeld, ErrLockDelay and
// ErrSessionNotFound. If the session holds the key already, it is a put, and LockIndex does not
// change. The lock is advisory: others can still write and delete the key. Options as for Put. Lock
// also waits for the key and renews the session.
func (c *Client) Acquire(
	ctx context.Context, key string, value []byte, session string, options ...WriteOption,
) (PutResult, error) {
	if session == "" {
		return PutResult{}, apicall.BadRequest("acquiring a key requires a session id")
	}
	hold := writeOption(func(r *request) { r.set("acquire", session) })
	return c.Put(ctx, key, value, append(options[:len(options):len(options)], hold)...)
}

// Release releases a key that the session holds, without a lock delay, and keeps its value. Errors:
// ErrNotHolder, ErrSessionNotFound.
func (c *Client) Release(ctx context.Context, key, session string, options ...WriteOption) error {
	_, err := c.releaseWith(ctx, key, nil, session, options)
	return err
}

// PutAndRelease is Put and Release in one step. The value must not be empty, because that means a
// release that keeps the value.
func (c *Client) PutAndRelease(
	ctx context.Context, key string, value []byte, session string, options ...WriteOption,
) (PutResult, error) {
	if len(value) == 0 {
		return PutResult{}, apicall.BadRequest("the value is empty: use Release to keep the current value")
	}
	return c.releaseWith(ctx, key, value, session, options)
}

func (c *Client) releaseWith(
	ctx context.Context, key string, value []byte, session string, options []WriteOption,
) (PutResult, error) {
	if session == "" {
		return PutResult{}, apicall.BadRequest("releasing a key requires a session id")
	}
	release := writeOption(func(r *request) { r.set("release", session) })
	return c.put(ctx, key, value, append(options[:len(options):len(options)], release))
}

// put sends no body at all for a nil value.
func (c *Client) put(ctx context.Context, key string, value []byte, options []WriteOption) (PutResult, error) {
	if err := checkKey(key); err != nil {
		return PutResult{}, err
	}
	req := &request{Method: http.MethodPut, Path: keyPath(key), Body: value, ContentType: "application/octet-stream"}
	req.BulkOp = kvproto.Op{Op: "set", Key: []byte(key), Value: value}
	return c.fetch[PutResult](ctx, req.applyWrite(options))
}

// Delete removes a key and reports whether it existed. Options: CAS, Message, IdempotencyKey,
// WithMeta.
func (c *Client) Delete(ctx context.Context, key string, options ...WriteOption) (bool, error) {
	if err := checkKey(key); err != nil {
		return false, err
	}
	req := &request{Method: http.MethodDelete, Path: keyPath(key)}
	req.BulkOp = kvproto.Op{Op: "delete", Key: []byte(key)}
	var result struct {
		Deleted bool `json:"deleted"`
	}
	err := c.call(ctx, req.applyWrite(options), &result)
	return result.Deleted, err
}

// DeletePrefix removes all keys with a prefix atomically and returns their number. An empty prefix
// is refused: see DeleteAll.
//
// The node counts for up to 5 s, which is enough for about a million keys. After that the number is
// a lower bound, and the option WithMeta reports Meta.AtLeast.
func (c *Client) DeletePrefix(ctx context.Context, prefix string, options ...WriteOption) (int, error) {
	if prefix == "" {
		return 0, apicall.BadRequest("an empty prefix matches every key: use DeleteAll")
	}
	req := &request{Method: http.MethodDelete, Path: "/kv"}
	req.set("prefix", prefix)
	return c.deleteMany(ctx, req.applyWrite(options))
}

// DeleteAll removes all keys atomically and returns their number, as DeletePrefix does.
func (c *Client) DeleteAll(ctx context.Context, options ...WriteOption) (int, error) {
	req := &request{Method: http.MethodDelete, Path: "/kv"}
	req.set("all", "true")
	return c.deleteMany(ctx, req.applyWrite(options))
}

func (c *Client) deleteMany(ctx context.Context, req *request) (int, error) {
	result, err := c.fetch[wire.PrefixDeleted](ctx, req)
	if err == nil && req.Meta != nil {
		req.Meta.AtLeast = result.AtLeast
	}
	return int(result.Deleted), err
}
