package apicall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

const (
	// forwardRetries bounds the retries of Forward. The sender of the request has its own.
	forwardRetries = 3 * time.Second
	// maxFailureBody is how many bytes of an error response Forward looks at.
	maxFailureBody = 4 << 10
)

// Forwarded is the request of another program, for Caller.Forward.
type Forwarded struct {
	Method string
	// URL has the path and the query, which the first attempt sends unchanged.
	URL    *url.URL
	Header http.Header
	// Body is the body. If Rest is not nil, the body continues there and has Length bytes in all
	// (-1 = unknown). Such a request is not repeated after its body has begun. Forward may read
	// both until its context ends.
	Body   []byte
	Rest   io.Reader
	Length int64
	// Read marks a request that changes nothing, Harmless a write that may be applied twice, and
	// Waits a request that a healthy node may take long for, such as a blocking read.
	Read, Harmless, Waits bool
	// Token is for a request without its own; nil = none.
	Token *TokenFile
}

// Forward sends the request of another program, without the client's token, and returns a node's
// response, whatever its status. The caller must close the body. A node that hangs ends the
// request, also during the body; only ctx bounds it otherwise.
//
// For up to 3 s after the first failure, Forward tries other nodes if that is safe: the request is
// a read, is harmless, has the header Idempotency-Key, or was certainly not applied. The error is
// an *Error, and ErrOutcomeUnknown if a write may have been applied.
func (c *Caller) Forward(ctx context.Context, f Forwarded) (*http.Response, error) {
	brief := c.WithToken("")
	if f.Token != nil {
		brief.tokens = f.Token
	}
	brief.retryTimeout = min(c.retryTimeout, forwardRetries)
	req := &Request{
		Read:           f.Read,
		Harmless:       f.Harmless,
		IdempotencyKey: f.Header.Get("Idempotency-Key"),
		Cluster:        f.Header.Get(wire.ClusterHeader),
	}
	var resp *http.Response
	var last, unknown *Error // of the last attempt, and of the last one that may have been applied
	err := brief.retry(ctx, req, func(address *endpoint) (failed *Error) {
		if resp != nil {
			resp.Body.Close()
		}
		begin := time.Now()
		resp, failed = c.forward(ctx, address, req, &f)
		last = failed
		if failed != nil && errors.Is(failed, ErrOutcomeUnknown) {
			unknown = failed
		}
		// A sender with a short timeout gives up before a check ends. Its next request must not go
		// to the same node.
		gaveUp := ctx.Err() != nil && !f.Waits && time.Since(begin) >= slowCheck.every
		if gaveUp || (resp != nil && resp.Close) {
			c.leave(address)
		}
		return failed
	})
	if resp == nil {
		return nil, err
	}
	earlierMayHaveApplied := unknown != nil && unknown != last
	if earlierMayHaveApplied && !hasResult(resp.StatusCode, resp.Header) {
		resp.Body.Close() // the sender would take this refusal for "not applied"
		return nil, unknown
	}
	return resp, nil
}

// forward makes one attempt. It returns a response and an error if another node may do better.
func (c *Caller) forward(ctx context.Context, address *endpoint, req *Request, f *Forwarded) (*http.Response, *Error) {
	if err := address.checkPath(f.URL.Path); err != nil {
		return nil, BadRequest("%v", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stopHangCheck := c.monitor(hangCheck, address, req, cancel)
	end := func() {
		stopHangCheck()
		cancel(nil)
	}
	stopCheck := func() {}
	switch {
	case f.Waits:
		stopCheck = c.monitor(leftCheck, address, req, cancel)
	case f.Rest == nil:
		stopCheck = c.monitor(slowCheck, address, req, cancel)
	}
	resp, failed := c.roundTrip(f.build(ctx, address, req), address, req)
	stopCheck()
	if failed != nil {
		end()
		return nil, failed
	}
	if resp.Header.Get("Content-Type") == "text/event-stream" {
		context.AfterFunc(ctx, c.monitor(leftCheck, address, req, cancel))
	}
	body := &forwardedBody{Reader: resp.Body, body: resp.Body, end: end}
	resp.Body = body
	denied := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden
	mayChangeToken := denied && req.token.secret != "" && f.Rest == nil
	if resp.StatusCode < http.StatusInternalServerError && !mayChangeToken {
		return resp, nil
	}
	text, err := io.ReadAll(io.LimitReader(body.body, maxFailureBody))
	if err != nil {
		body.Close()
		return nil, transportError(ctx, address, req, true, err)
	}
	body.Reader = io.MultiReader(bytes.NewReader(text), body.body)
	// The statuses of /v1 are ambiguous: it has 500 for some invalid requests, too.
	consulCode := resp.Header.Get(wire.ErrorCodeHeader)
	var native wire.Error
	_ = json.Unmarshal(text, &native) // it stays empty for a body that is not JSON
	written := orZero(native.KV) + orZero(native.Services) + orZero(native.Nodes)
	// Retry-After alone proves nothing: a proxy may add it after the node has applied a write.
	notApplied := codes[cmp.Or(consulCode, native.Code)].notApplied
	failed = &Error{
		Status:     resp.StatusCode,
		Address:    address.Host,
		RetryAfter: retryAfter(resp.Header),
		write:      !req.Read,
		Op:         -1,
	}
	switch {
	case written > 0: // the response to a repeat would hide that a part was applied
		return resp, nil
	case failed.Status == http.StatusUnauthorized, denied && consulCode == codeUnauthenticated:
		failed.Code = codeUnauthenticated
		req.retried = true // a second wait could exceed the timeout of the sender
	case failed.RetryAfter > 0 && notApplied:
		failed.Code = "not_ready"
	case failed.Status == http.StatusBadGateway, failed.Status == http.StatusGatewayTimeout,
		failed.RetryAfter > 0, consulCode == CodeOutcomeUnknown:
		failed.Code = CodeConnectionLost
	default:
		return resp, nil
	}
	return resp, failed
}

// build returns the request of one attempt.
func (f *Forwarded) build(ctx context.Context, address *endpoint, req *Request) *http.Request {
	u := &url.URL{
		Scheme:   address.Scheme,
		Host:     address.target,
		Path:     address.Path + f.URL.Path,
		RawQuery: f.URL.RawQuery,
	}
	if f.URL.RawPath != "" {
		u.RawPath = address.Path + f.URL.RawPath
	}
	if f.Waits {
		u.RawQuery = req.queryOfAttempt(u.RawQuery)
	}
	if u.RawPath != "" && u.RawPath != u.EscapedPath() { // net/http would encode it anew
		u.Opaque = "//" + address.Host + u.RawPath
	}
	out := (&http.Request{Method: f.Method, URL: u, Host: address.Host, Header: f.Header.Clone()}).WithContext(ctx)
	out.Header.Del("X-Idempotency-Key") // net/http repeats a write that has it, and nodes ignore it
	if req.token.secret != "" {
		out.Header.Set("X-Konsul-Token", req.token.secret)
	}
	switch {
	case f.Rest != nil:
		out.ContentLength = f.Length
		out.Body = io.NopCloser(&onceReader{io.MultiReader(bytes.NewReader(f.Body), f.Rest), &req.spent})
	case len(f.Body) > 0:
		out.ContentLength = int64(len(f.Body))
		out.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(f.Body)), nil }
		out.Body, _ = out.GetBody()
	}
	return out
}

// onceReader is a body that cannot be read again.
type onceReader struct {
	io.Reader
	spent *atomic.Bool
}

func (r *onceReader) Read(p []byte) (int, error) {
	r.spent.Store(true)
	return r.Reader.Read(p)
}

// forwardedBody is the body of a response. Close ends its attempt.
type forwardedBody struct {
	io.Reader
	body io.ReadCloser
	end  func()
}

func (b *forwardedBody) Close() error {
	defer b.end()
	return b.body.Close()
}
