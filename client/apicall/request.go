package apicall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
	"github.com/neogan74/konsul/internal/bounded"
	"github.com/neogan74/konsul/internal/postmethod"
)

// Request is one call of the API, before it has an address.
type Request struct {
	Method      string
	Path        string // percent-encoded, with the leading slash
	Query       url.Values
	Header      http.Header
	ContentType string
	Body        []byte
	// Document, if not nil, is sent as JSON instead of Body. Only Caller.Call encodes it.
	Document any
	// Cluster, if not empty, is the id of the only cluster that may serve the request.
	Cluster string
	// Read marks a request that changes nothing, so it may always be repeated.
	Read bool
	// IdempotencyKey makes a write safe to repeat; Keyable says that the server accepts a key for
	// this kind of write.
	IdempotencyKey string
	Keyable        bool
	// Harmless marks a write that may be applied twice, such as a heartbeat.
	Harmless bool
	// Hedged marks a Harmless write that runs within Hedge. It stays at a node that is merely not
	// ready, where it may still succeed; the next call goes to another node.
	Hedged bool
	// NoBackoff returns ErrOverloaded and ErrDiskFull at once, for a caller that has other work,
	// or for a request that would do harm later.
	NoBackoff bool
	// NoRetry returns the error of the first attempt, unless a newer token replaces a refused one.
	NoRetry bool
	// NoTimeout lets only the context bound an attempt of Call or Do.
	NoTimeout bool
	// NoResponseTimeout disables the timeout for the response after an upload.
	NoResponseTimeout bool
	// Extra is added to the timeout of an attempt: the wait of a blocking read.
	Extra time.Duration
	// Accept lists statuses that count as success although they are not 2xx.
	Accept func(status int) bool
	// Meta receives the response's headers, if not nil.
	Meta *Meta
	// BulkOp, if it has a name, is the operation of POST /bulk that does the same as this request.
	// Concurrent calls may then share a request; see batch.go.
	BulkOp kvproto.Op

	// newProtobuf, if not nil, asks for a response in protobuf, and returns an empty one.
	newProtobuf func() kvproto.Response
	// spent is set when a body that cannot be sent again has begun.
	spent atomic.Bool
	// retried is set after the first attempt.
	retried bool
	// ownMethod is set after a node has not understood a POST that stands for Method.
	ownMethod bool
	// mayShareKey is set while the key of a batch may replace IdempotencyKey: the client has chosen
	// it, and has not sent it yet.
	mayShareKey bool
	// token is that of the current attempt.
	token token
}

// queryOfAttempt returns the encoded query for the next attempt.
//
// The retry of a blocking read may reach a cluster that was set up anew, where its index means
// something else. The caller would see no error, and would keep the old data while the read waits.
// So the retry does not block, unless the request names its cluster. Only the name is a guarantee,
// because net/http also repeats requests by itself.
func (r *Request) queryOfAttempt(query string) string {
	if !r.retried || !r.Read || r.Cluster != "" {
		return query
	}
	isIndex := func(parameter string) bool { return strings.HasPrefix(parameter, "index=") }
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), isIndex), "&")
}

// repeatable reports whether the request may be repeated although it may have been applied.
func (r *Request) repeatable() bool { return r.Read || r.Harmless || r.IdempotencyKey != "" }

// waits reports whether the node may hold the request for the time in Extra.
func (r *Request) waits() bool { return r.Extra > 0 && (r.Query.Has("wait") || r.Query.Has("index")) }

// long reports whether a healthy node may take long to respond.
func (r *Request) long() bool { return r.Extra > 0 || r.NoTimeout }

// shortenWait makes the next attempt wait only for the rest of the time.
func (r *Request) shortenWait(waited time.Duration) {
	r.Extra = max(r.Extra-waited, 0)
	r.Query.Set("wait", max(r.Extra, time.Millisecond).String())
}

// accepts reports whether a status means success.
func (r *Request) accepts(status int) bool {
	return (status >= 200 && status < 300) || (r.Accept != nil && r.Accept(status))
}

// Response is a complete response.
type Response struct {
	Status  int
	Body    []byte
	Address string
	from    *endpoint
	header  http.Header
	index   uint64 // of an operation in a batch, which shares its header with others; else 0
	// protobuf replaces Body if the response is in protobuf.
	protobuf kvproto.Response
}

// size returns the bytes of the JSON or the protobuf.
func (r *Response) size() int {
	if r.protobuf != nil {
		return r.protobuf.SizeVT()
	}
	return len(r.Body)
}

// ProtobufResult is a result for which Caller.Call asks for protobuf. It must also be a target for
// encoding/json, because a proxy may drop the header Accept.
type ProtobufResult interface {
	// NewProtobuf returns an empty message of the response's type.
	NewProtobuf() kvproto.Response
	// FromProtobuf sets the result from a message of that type.
	FromProtobuf(kvproto.Response) error
}

// conclude sets req.Meta, and returns the error in the response, if there is one.
func (r *Response) conclude(req *Request) (failed *Error) {
	if !req.accepts(r.Status) {
		failed = DecodeError(r.Status, r.header, r.Body)
		failed.Address = r.Address
		failed.write = !req.Read
	}
	// A "not found" also has an index, from which a blocking read can continue.
	if req.Meta != nil && (failed == nil || failed.result != nil || errors.Is(failed, ErrNotFound)) {
		*req.Meta = MetaOf(r.header)
		req.Meta.Index = cmp.Or(r.index, req.Meta.Index)
	}
	return failed
}

// Decode reads the response. into is a pointer for encoding/json, and may be a ProtobufResult.
func (r *Response) Decode(req *Request, into any) (err error) {
	if result, ok := into.(ProtobufResult); ok && r.protobuf != nil {
		err = result.FromProtobuf(r.protobuf)
	} else {
		err = json.Unmarshal(r.Body, into)
	}
	if err != nil {
		return r.malformed(req, err)
	}
	return nil
}

// malformed returns the error for an invalid body. The outcome of a write then counts as unknown.
func (r *Response) malformed(req *Request, err error) *Error {
	code := CodeConnectionLost
	if !req.Read {
		code = CodeOutcomeUnknown
	}
	return &Error{Status: r.Status, Code: code, Message: "the response is not in the expected format",
		Address: r.Address, cause: err, write: !req.Read, foreign: true, Op: -1}
}

// Call sends a request, with retries where that is safe, and decodes the response into out.
func (c *Caller) Call(ctx context.Context, req *Request, out any) (err error) {
	if req.Document != nil {
		req.ContentType = "application/json"
		req.Body, err = json.Marshal(req.Document)
		if err != nil {
			return BadRequest("encoding the request: %v", err)
		}
	}
	if result, ok := out.(ProtobufResult); ok {
		req.newProtobuf = result.NewProtobuf
	}
	resp, err := c.Do(ctx, req)
	if failed, ok := errors.AsType[*Error](err); ok && failed.result != nil {
		return cmp.Or((&Response{Status: failed.Status, Body: failed.result}).Decode(req, out), err)
	}
	if err != nil {
		return err
	}
	if out == nil {
		return nil
	}
	err = resp.Decode(req, out)
	if failed, ok := errors.AsType[*Error](err); ok {
		c.nameProxy(failed, resp.from)
	}
	return err
}

// Do sends a request, with retries where that is safe, and reads the complete response.
func (c *Caller) Do(ctx context.Context, req *Request) (*Response, error) {
	attempt := c.attempt
	if c.batcher != nil && req.batchable() {
		attempt = c.attemptBatched
	}
	var resp *Response
	err := c.retry(ctx, req, func(address *endpoint) (failed *Error) {
		resp, failed = attempt(ctx, address, req)
		return failed
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// attempt sends a request to one node, and reads the complete response within the timeout.
func (c *Caller) attempt(ctx context.Context, address *endpoint, req *Request) (*Response, *Error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopChecks := c.monitorAttempt(address, req, cancel)
	if c.timeout > 0 && !req.NoTimeout {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, c.timeout+req.Extra)
		defer stop()
	}
	begin := time.Now()
	httpResp, failed := c.send(ctx, address, req)
	stopChecks()
	if httpResp != nil && httpResp.Close {
		c.leave(address) // a stopping node closes the connection with its last response
	}
	if failed != nil {
		return nil, failed
	}
	defer httpResp.Body.Close()
	if !req.long() && httpResp.StatusCode < http.StatusInternalServerError {
		c.monitors.latency.Store(int64(time.Since(begin)))
	}
	resp, failed := c.readResponse(ctx, httpResp, address, req)
	if failed != nil {
		failed.describeTimeout(time.Since(begin))
	}
	return resp, failed
}

// DoBriefly is Do with another timeout for each attempt, another bound on the bytes of the
// response, and FailFast. Such a request may time out at every node although none has failed, so it
// changes the current node only if it succeeds.
func (c *Caller) DoBriefly(
	ctx context.Context, req *Request, timeout time.Duration, maxResponse int64,
) (*Response, error) {
	first := c.first(ctx)
	brief := c.startingAt(first)
	brief.timeout = timeout
	brief.failFast = true
	brief.maxResponse = maxResponse
	resp, err := brief.Do(ctx, req)
	if err != nil {
		return nil, err
	}
	c.current.CompareAndSwap(first, brief.current.Load())
	return resp, nil
}

// send makes one attempt. Its error says whether anything may have reached the node.
func (c *Caller) send(ctx context.Context, address *endpoint, req *Request) (*http.Response, *Error) {
	httpReq, err := c.build(ctx, address, req)
	if err != nil {
		return nil, BadRequest("building the request: %v", err)
	}
	return c.roundTrip(httpReq, address, req)
}

// roundTrip is send for a request that is built already.
func (c *Caller) roundTrip(httpReq *http.Request, address *endpoint, req *Request) (*http.Response, *Error) {
	ctx := httpReq.Context()
	begin := time.Now()
	watch := &sentWatch{keyed: req.IdempotencyKey != ""}
	httpReq = httpReq.WithContext(httptrace.WithClientTrace(ctx, watch.trace()))
	resp, err := c.exchange(address, httpReq)
	if err == nil && !req.Read && watch.repeated.Load() && !hasResult(resp.StatusCode, resp.Header) {
		resp.Body.Close() // this refusal says nothing about the first connection
		err = fmt.Errorf("the connection broke, and the repeated request got %s", resp.Status)
	}
	if err == nil {
		address.responses.Add(1)
		return resp, nil
	}
	failed := transportError(ctx, address, req, watch.sent.Load(), err)
	failed.describeTimeout(time.Since(begin))
	return nil, failed
}

func (c *Caller) build(ctx context.Context, address *endpoint, req *Request) (*http.Request, error) {
	u, err := req.urlAt(address)
	if err != nil {
		return nil, err
	}
	httpReq := (&http.Request{
		Method: req.Method, URL: u, Host: address.Host, Header: http.Header{},
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
	}).WithContext(ctx)
	if req.goesAsPost() {
		postmethod.Encode(httpReq)
	}
	maps.Copy(httpReq.Header, req.Header)
	if req.Body != nil {
		httpReq.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(req.Body)), nil }
		httpReq.Body, _ = httpReq.GetBody()
		httpReq.ContentLength = int64(len(req.Body))
		if len(req.Body) == 0 {
			httpReq.Body = http.NoBody
		}
		httpReq.Header.Set("Content-Type", req.ContentType)
	}
	if req.IdempotencyKey != "" {
		httpReq.Header.Set("Idempotency-Key", req.IdempotencyKey)
	}
	if req.newProtobuf != nil {
		httpReq.Header.Set("Accept", kvproto.ContentType)
	}
	if req.Cluster != "" {
		httpReq.Header.Set(wire.ClusterHeader, req.Cluster)
	}
	if c.author != "" {
		httpReq.Header.Set(wire.AuthorHeader, c.author)
	}
	if req.token.secret != "" {
		httpReq.Header.Set("Authorization", "Bearer "+req.token.secret)
	}
	return httpReq, nil
}

// readResponse reads the body. An incomplete body counts as no response.
func (c *Caller) readResponse(
	ctx context.Context, resp *http.Response, address *endpoint, req *Request,
) (*Response, *Error) {
	complete := &Response{Status: resp.StatusCode, Address: address.Host, from: address, header: resp.Header}
	var err error
	if req.newProtobuf != nil && strings.HasPrefix(resp.Header.Get("Content-Type"), kvproto.ContentType) {
		complete.protobuf = req.newProtobuf()
		err = readProtobuf(c.limit(resp.Body), complete.protobuf)
	} else {
		complete.Body, err = c.readBody(resp.Body)
	}
	if req.accepts(resp.StatusCode) && err != nil {
		return nil, transportError(ctx, address, req, true, fmt.Errorf("reading the response: %w", err))
	}
	if failed := complete.conclude(req); failed != nil {
		return nil, failed
	}
	return complete, nil
}

// buffers has the buffers of readProtobuf. A message shares no memory with its encoding.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// readProtobuf decodes a whole body. The error is io.ErrUnexpectedEOF if the body is cut off.
func readProtobuf(body io.Reader, into kvproto.Response) error {
	buf := buffers.Get().(*bytes.Buffer)
	defer buffers.Put(buf)
	buf.Reset()
	if _, err := buf.ReadFrom(body); err != nil {
		return err
	}
	if err := into.UnmarshalVT(buf.Bytes()); err != nil {
		return err
	}
	if !into.GetComplete() {
		return io.ErrUnexpectedEOF
	}
	return nil
}

// limit cuts a body off after maxResponse bytes.
func (c *Caller) limit(body io.Reader) io.Reader {
	if c.maxResponse <= 0 {
		return body
	}
	return io.LimitReader(body, c.maxResponse)
}

func (c *Caller) readBody(r io.Reader) ([]byte, error) {
	if c.maxResponse <= 0 {
		return io.ReadAll(r)
	}
	return bounded.ReadAll(r, c.maxResponse)
}

// transportError returns the error of an attempt without a complete response. ctx is the context of
// the attempt.
func transportError(ctx context.Context, address *endpoint, req *Request, maybeSent bool, err error) *Error {
	// *url.Error repeats the method and the URL, which callers know.
	if outer, ok := errors.AsType[*url.Error](err); ok {
		err = outer.Err
	}
	problem := tlsProblem(err)
	if ctx.Err() != nil {
		// net/http returns the cause of the context, which says nothing about this connection.
		err = contextError(ctx)
		problem = nil
	}
	e := &Error{Address: address.Host, cause: err, write: !req.Read, Op: -1}
	switch {
	case problem != nil:
		e.Code = CodeUnreachable
		e.Message = "cannot communicate with " + address.label() + ": " + problem.Error()
		e.detail = problem
		e.includesCause = errors.Is(problem, ErrSpeaksHTTP)
		if inner := (*net.OpError)(nil); errors.As(err, &inner) {
			e.cause = inner // without the prefix of net/http
		}
	case !maybeSent:
		e.Code = CodeUnreachable
		e.Message = "cannot connect to " + address.label()
	case req.Read:
		e.Code = CodeConnectionLost
		e.Message = "no response from " + address.label()
	default:
		e.Code = CodeOutcomeUnknown
		e.Message = "no response from " + address.label()
	}
	return e
}

// contextError returns the error for a context that has ended. It has the text of the context's
// cause, such as a lost lock, but does not wrap it. The cause may be the error of another call, as
// with errgroup, and its ErrNotApplied would then describe a write that was sent.
func contextError(ctx context.Context) error {
	cause := context.Cause(ctx)
	ownCauses := []error{context.Canceled, context.DeadlineExceeded, errNodeHangs, errNodeCutOff, errNodeNotReady}
	if slices.Contains(ownCauses, cause) {
		return cause
	}
	return fmt.Errorf("%w: %s", ctx.Err(), cause.Error())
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
	keyed bool
	sent  atomic.Bool
	// repeated is set if the request may have gone out on an earlier connection.
	repeated atomic.Bool
}

func (s *sentWatch) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) {
			s.repeated.Store(s.keyed && s.sent.Load())
			s.sent.Store(s.repeated.Load())
		},
		GotConn: func(httptrace.GotConnInfo) { s.sent.Store(true) },
	}
}
