package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	konsul "github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
)

const (
	// defaultTimeout is longer than a node works on a read or a write.
	defaultTimeout = 12 * time.Second
	// goClient is the node of a call of the Go client, which may try several.
	goClient = "Go client"
)

// request is an HTTP request before it is sent.
type request struct {
	method, target string
	body           []byte
	idempotencyKey string
	secret         string // of the token; "" = ManagementSecret
	statedName     string
	lastEventID    string
	cookie         string // of a sign-in to the console
	// timeout is how long the client waits; 0 = defaultTimeout.
	timeout time.Duration
}

func (r request) isForConsole() bool { return strings.HasPrefix(r.target, "/ui/") }

// http returns the request for the API at an address.
func (r request) http(ctx context.Context, api string) *http.Request {
	hr, err := http.NewRequestWithContext(ctx, r.method, "http://"+api+r.target, bytes.NewReader(r.body))
	if err != nil {
		panic(err) // the workload has only valid targets
	}
	if r.idempotencyKey != "" {
		// With the usual spelling, net/http would repeat the request by itself after a broken
		// connection, and hide that the outcome of the first attempt is unknown.
		hr.Header["idempotency-key"] = []string{r.idempotencyKey}
	}
	hr.Header.Set("X-Konsul-Token", cmp.Or(r.secret, ManagementSecret))
	hr.Header.Set("X-Konsul-Author", r.statedName)
	hr.Header.Set("Last-Event-ID", r.lastEventID)
	if r.isForConsole() {
		hr.Header.Set("Cookie", r.cookie)
		hr.Header.Set("X-Konsul-Form", "page")
	}
	return hr
}

func post(target string, body any) request {
	text, err := json.Marshal(body)
	if err != nil {
		panic(err) // the workload has only types that encode
	}
	return request{method: http.MethodPost, target: target, body: text}
}

func putJSON(target string, body any) request {
	req := post(target, body)
	req.method = http.MethodPut
	return req
}

// call is a request that was sent to a node, with its response.
type call struct {
	request request
	node    string
	// sent and received are times since the start of the run.
	sent, received time.Duration

	// status is 0 if there is no complete response; err then says why.
	status int
	err    error
	body   []byte
	// index is the header X-Konsul-Index; 0 if it is missing.
	index uint64
	// stalenessMS is the header X-Konsul-Staleness-Ms; 0 if it is missing.
	stalenessMS int64
	// cookie is the name and the value in the header Set-Cookie.
	cookie string
	// failure is the body of a response with an error status.
	failure wire.Error
	// automaticKey is set for a call of a Go client with AutoIdempotency.
	automaticKey bool
}

// errNotSent wraps the error of a connection that was never opened.
var errNotSent = errors.New("not sent")

// dialer marks the errors of a world's Dial with errNotSent.
func dialer(w World) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := w.Dial(ctx, network, addr)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errNotSent, err)
		}
		return conn, nil
	}
}

// refused reports whether the client may conclude that the request had no effect.
func (c *call) refused() bool {
	if c.node == goClient {
		return c.err != nil && !konsul.IsUnknownOutcome(c.err)
	}
	// A repeated transaction gets this error if it was applied, but the history no longer has the
	// values that it returned.
	wasApplied := c.request.idempotencyKey != "" && c.failure.Code == "compacted"
	isClientError := c.status >= 400 && c.status < 500 && !wasApplied
	return isClientError || c.status == http.StatusServiceUnavailable ||
		errors.Is(c.err, errNotSent) || errors.Is(c.err, errAbandoned)
}

// mayHideAttempts reports whether the Go client may have repeated a write that was applied. A
// restore can drop the first result, so the write may then be applied again, or fail its condition.
func (c *call) mayHideAttempts() bool {
	return c.node == goClient && c.request.idempotencyKey != "" && c.mayHaveResult()
}

// isGoRenewal reports whether the call is RenewSession of the Go client. That method repeats a
// request with an unknown outcome, and returns no index.
func (c *call) isGoRenewal() bool {
	return c.node == goClient && strings.HasSuffix(c.request.target, "/renew")
}

func (c *call) mayHaveResult() bool { return !c.refused() || c.status == http.StatusConflict }

// result is the response in one line.
func (c *call) result() string {
	switch {
	case c.status == 0:
		return "no response: " + c.err.Error()
	case c.failure.Code != "":
		return fmt.Sprintf("%d %s (%.200s)", c.status, c.failure.Code, c.failure.Text)
	case !json.Valid(c.body):
		return fmt.Sprintf("%d at index %d, %d bytes", c.status, c.index, len(c.body))
	}
	return fmt.Sprintf("%d at index %d, %.300s", c.status, c.index, bytes.TrimSpace(c.body))
}

func (c *call) String() string {
	text := fmt.Sprintf("[%.3f-%.3f %s] %s %s",
		c.sent.Seconds(), c.received.Seconds(), c.node, c.request.method, c.request.target)
	if c.request.idempotencyKey != "" {
		text += " with key " + c.request.idempotencyKey
	}
	if len(c.request.body) > 0 && c.request.target != "/snapshot" {
		text += fmt.Sprintf(" %.300s", c.request.body)
	}
	return text + ": " + c.result()
}

// send sends a request to a node and reads the response.
func (r *run) send(m *member, req request) *call {
	ctx, cancel := context.WithTimeout(r.ctx, cmp.Or(req.timeout, defaultTimeout))
	defer cancel()
	c, body := r.open(ctx, m, req)
	if body != nil {
		defer body.Close()
		c.readBody(body)
	}
	r.finish(c)
	return c
}

// open sends a request. It returns the body of the response, or nil if there is no response.
func (r *run) open(ctx context.Context, m *member, req request) (*call, io.ReadCloser) {
	c := &call{request: req, node: m.ID(), sent: r.now()}
	api, _ := m.Addrs()
	resp, err := r.http.Do(req.http(ctx, api))
	if err != nil {
		c.err = errors.Unwrap(err) // without the URL
		return c, nil
	}
	c.status = resp.StatusCode
	c.cookie, _, _ = strings.Cut(resp.Header.Get("Set-Cookie"), ";")
	c.index, _ = strconv.ParseUint(resp.Header.Get("X-Konsul-Index"), 10, 64)
	c.stalenessMS, _ = strconv.ParseInt(resp.Header.Get("X-Konsul-Staleness-Ms"), 10, 64)
	if leader := resp.Header.Get("X-Konsul-Leader"); leader != "" {
		r.leader.Store(leader)
	}
	return c, resp.Body
}

func (c *call) readBody(body io.Reader) {
	c.body, c.err = io.ReadAll(body)
	switch {
	case c.err != nil:
		c.status, c.index = 0, 0
	case c.status >= 400:
		_ = json.Unmarshal(c.body, &c.failure) // the checker reports a missing code
	}
}

// finish records a call that has ended.
func (r *run) finish(c *call) {
	c.received = r.now()
	r.history.addCall(c)
	for newest := r.newest.Load(); c.index > newest; newest = r.newest.Load() {
		r.newest.CompareAndSwap(newest, c.index)
	}
	if r.Requests != nil {
		r.Requests(Line(c.received, "%v", c))
	}
}
