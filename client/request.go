package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// request is one call of the API, before it has an address.
type request struct {
	method      string
	path        string // percent-encoded, with the leading slash
	query       url.Values
	header      http.Header
	contentType string
	body        []byte
	// document, if not nil, is sent as JSON instead of body. Only Client.call encodes it.
	document any
	// read marks a request that changes nothing, so it may always be repeated.
	read bool
	// idempotencyKey makes a write safe to repeat; keyable says that the server accepts a key for
	// this kind of write.
	idempotencyKey string
	keyable        bool
	// harmless marks a write that may be applied twice, such as a heartbeat.
	harmless bool
	// noBackoff returns ErrOverloaded and ErrDiskFull at once, for a caller that has other work.
	noBackoff bool
	// spent is set when a body that cannot be sent again has begun.
	spent atomic.Bool
	// noResponseTimeout disables the timeout for the response after an upload.
	noResponseTimeout bool
	// extra is added to the timeout of an attempt: the wait of a blocking read.
	extra time.Duration
	// accept lists statuses that count as success although they are not 2xx.
	accept func(status int) bool
	// meta receives the response's headers, if not nil.
	meta *Meta
}

// repeatable reports whether it may be repeated although it may have been applied.
func (r *request) repeatable() bool { return r.read || r.harmless || r.idempotencyKey != "" }

// response is a complete response.
type response struct {
	status  int
	body    []byte
	address string
	from    *endpoint
}

// decode reads the JSON of the response. After a write with invalid JSON in its response the
// outcome counts as unknown.
func (r *response) decode(req *request, into any) error {
	err := json.Unmarshal(r.body, into)
	if err == nil {
		return nil
	}
	code := codeConnectionLost
	if !req.read {
		code = codeOutcomeUnknown
	}
	return &Error{Status: r.status, Code: code, Message: "the response is not the expected JSON",
		Op: -1, Address: r.address, cause: err, write: !req.read, foreign: true}
}

// call sends a request, with retries where that is safe, and decodes the response into out.
func (c *Client) call(ctx context.Context, req *request, out any) (err error) {
	if req.document != nil {
		req.contentType = "application/json"
		req.body, err = json.Marshal(req.document)
		if err != nil {
			return badRequest("encoding the request: %v", err)
		}
	}
	resp, err := c.do(ctx, req)
	if err != nil {
		return err
	}
	if out == nil {
		return nil
	}
	err = resp.decode(req, out)
	var failed *Error
	if errors.As(err, &failed) {
		c.nameProxy(failed, resp.from)
	}
	return err
}

// fetch is Client.call for a response of type T.
func fetch[T any](ctx context.Context, c *Client, req *request) (result T, err error) {
	err = c.call(ctx, req, &result)
	return result, err
}

// getRequest returns a read without options.
func getRequest(path string) *request {
	return &request{method: http.MethodGet, path: path, read: true}
}

// do sends a request, with retries where that is safe, and reads the complete response.
func (c *Client) do(ctx context.Context, req *request) (*response, error) {
	var resp *response
	err := c.retry(ctx, req, func(address *endpoint) *Error {
		attempt, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		stopProbing := func() {}
		if req.repeatable() {
			stopProbing = c.probeWhileWaiting(address, cancel)
		}
		if c.timeout > 0 {
			var stop context.CancelFunc
			attempt, stop = context.WithTimeout(attempt, c.timeout+req.extra)
			defer stop()
		}
		begin := time.Now()
		httpResp, failed := c.send(attempt, address, req)
		stopProbing()
		if httpResp != nil && httpResp.Close {
			c.leave(address) // a stopping node closes the connection with its last response
		}
		if failed != nil {
			return failed
		}
		defer httpResp.Body.Close()
		resp, failed = c.readResponse(httpResp, address, req)
		if failed != nil {
			failed.describeTimeout(time.Since(begin))
		}
		return failed
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// send makes one attempt. Its error says whether anything may have reached the node.
func (c *Client) send(ctx context.Context, address *endpoint, req *request) (*http.Response, *Error) {
	httpReq, err := c.build(ctx, address, req)
	if err != nil {
		return nil, badRequest("building the request: %v", err)
	}
	return c.roundTrip(httpReq, address, req)
}

// roundTrip is send for a request that is built already.
func (c *Client) roundTrip(httpReq *http.Request, address *endpoint, req *request) (*http.Response, *Error) {
	ctx := httpReq.Context()
	begin := time.Now()
	watch := &sentWatch{keyed: req.idempotencyKey != ""}
	httpReq = httpReq.WithContext(httptrace.WithClientTrace(ctx, watch.trace()))
	resp, err := c.httpFor(address).Do(httpReq)
	if err == nil {
		return resp, nil
	}
	if errors.Is(context.Cause(ctx), errNodeHangs) {
		err = errNodeHangs
	}
	failed := transportError(address, req, watch.maybeSent(), err)
	failed.describeTimeout(time.Since(begin))
	return nil, failed
}

func (c *Client) build(ctx context.Context, address *endpoint, req *request) (*http.Request, error) {
	path, err := url.PathUnescape(req.path)
	if err != nil {
		return nil, err
	}
	// Path and RawPath together make net/http send RawPath as it is: no cleaning, no
	// re-encoding. The query must not be built by url.Parse, which would read the path anew.
	u := &url.URL{Scheme: address.Scheme, Host: address.target, Path: path, RawPath: req.path, RawQuery: req.query.Encode()}
	httpReq := (&http.Request{
		Method: req.method, URL: u, Host: address.Host, Header: http.Header{},
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
	}).WithContext(ctx)
	for name, values := range req.header {
		httpReq.Header[name] = values
	}
	if req.body != nil {
		httpReq.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(req.body)), nil }
		httpReq.Body, _ = httpReq.GetBody()
		httpReq.ContentLength = int64(len(req.body))
		if len(req.body) == 0 {
			httpReq.Body = http.NoBody
		}
		httpReq.Header.Set("Content-Type", req.contentType)
	}
	if req.idempotencyKey != "" {
		httpReq.Header.Set("Idempotency-Key", req.idempotencyKey)
	}
	if c.token != "" {
		httpReq.Header.Set("Authorization", "Bearer "+c.token)
	}
	return httpReq, nil
}

// readResponse reads the body. An incomplete body counts as no response.
func (c *Client) readResponse(resp *http.Response, address *endpoint, req *request) (*response, *Error) {
	body, err := c.readBody(resp.Body)
	success := resp.StatusCode >= 200 && resp.StatusCode < 300
	ok := success || (req.accept != nil && req.accept(resp.StatusCode))
	if ok && err != nil {
		return nil, transportError(address, req, true, fmt.Errorf("reading the response: %w", err))
	}
	var failed *Error
	if !ok {
		failed = decodeError(resp.StatusCode, resp.Header, body)
		failed.Address = address.Host
		failed.write = !req.read
	}
	// A "not found" also has an index, from which a blocking read can continue.
	if req.meta != nil && (ok || errors.Is(failed, ErrNotFound)) {
		*req.meta = metaOf(resp.Header)
	}
	if !ok {
		return nil, failed
	}
	return &response{status: resp.StatusCode, body: body, address: address.Host, from: address}, nil
}

func (c *Client) readBody(r io.Reader) ([]byte, error) {
	if c.maxResponse <= 0 {
		return io.ReadAll(r)
	}
	body, err := io.ReadAll(io.LimitReader(r, c.maxResponse))
	if err != nil {
		return body, err
	}
	if more, _ := io.CopyN(io.Discard, r, 1); more > 0 {
		return nil, fmt.Errorf("it has more than %d bytes", c.maxResponse)
	}
	return body, nil
}

func transportError(address *endpoint, req *request, maybeSent bool, err error) *Error {
	// *url.Error repeats the method and the URL, which callers know.
	var outer *url.Error
	if errors.As(err, &outer) {
		err = outer.Err
	}
	e := &Error{Address: address.Host, Op: -1, cause: err, write: !req.read}
	switch problem := tlsProblem(err); {
	case problem != "":
		e.Code = codeUnreachable
		e.Message = "cannot communicate with " + address.label() + ": " + problem
		e.includesCause = problem == speaksHTTP
		if inner := (*net.OpError)(nil); errors.As(err, &inner) {
			e.cause = inner // without the prefix of net/http
		}
	case !maybeSent:
		e.Code = codeUnreachable
		e.Message = "cannot connect to " + address.label()
	case req.read:
		e.Code = codeConnectionLost
		e.Message = "no response from " + address.label()
	default:
		e.Code = codeOutcomeUnknown
		e.Message = "no response from " + address.label()
	}
	return e
}

// describeTimeout replaces "deadline exceeded" by the timeout of the attempt.
func (e *Error) describeTimeout(took time.Duration) {
	if errors.Is(e.cause, context.DeadlineExceeded) {
		step := 100 * time.Millisecond
		if took < time.Second {
			step = 10 * time.Millisecond
		}
		e.Message += " within " + took.Round(step).String()
		e.includesCause = true
	}
}

// sentWatch records whether one http.Client.Do may have sent anything. The transport may use
// several connections for one call. Without an idempotency key it only moves a write to another
// connection if nothing was written to the first, so only the last connection counts. With a key it
// also repeats what was written, so every connection counts.
type sentWatch struct {
	mu    sync.Mutex
	keyed bool
	sent  bool
}

func (s *sentWatch) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) { s.set(s.keyed && s.maybeSent()) },
		GotConn: func(httptrace.GotConnInfo) { s.set(true) },
	}
}

func (s *sentWatch) set(sent bool) {
	s.mu.Lock()
	s.sent = sent
	s.mu.Unlock()
}

func (s *sentWatch) maybeSent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sent
}
