package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"syscall"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// Client implements the HTTP contract with net/http only.
type Client struct {
	Addr  string // host:port
	Token string // secret of a token; "" = none is sent
	http  *http.Client
}

// As returns a client of the same node that sends another token.
func (c *Client) As(token string) *Client {
	other := *c
	other.Token = token
	return &other
}

// NewClient returns a client of one node. It does not follow redirects and has no timeout: pass
// a context with a deadline.
func NewClient(addr string) *Client {
	tr := &http.Transport{
		DialContext:         (&net.Dialer{Timeout: testkit.Timeout}).DialContext,
		MaxIdleConnsPerHost: 512,
		DisableCompression:  true,
	}
	return &Client{Addr: addr, http: &http.Client{
		Transport:     tr,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// WithoutReuse returns a client that opens a connection for each request. It shows every failure,
// whereas net/http repeats a read that fails on a reused connection.
func (c *Client) WithoutReuse() *Client {
	other := NewClient(c.Addr).As(c.Token)
	other.http.Transport.(*http.Transport).DisableKeepAlives = true
	return other
}

// CloseIdle closes idle connections.
func (c *Client) CloseIdle() { c.http.CloseIdleConnections() }

// Response is a complete response.
type Response struct {
	Method, Target string
	Status         int
	Header         http.Header
	Body           []byte
}

// Do sends a request with exactly the given target (path and query). header holds names and
// values alternately.
func (c *Client) Do(ctx context.Context, method, target string, body []byte, header ...string) (*Response, error) {
	resp, err := c.open(ctx, method, target, body, header...)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, fmt.Errorf("%s %s: reading the response: %w", method, short(target), err)
	}
	return &Response{method, target, resp.StatusCode, resp.Header, b}, nil
}

func (c *Client) open(
	ctx context.Context, method, target string, body []byte, header ...string,
) (*http.Response, error) {
	var r io.Reader
	if body != nil {
		r = bytes.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.Addr+"/", r)
	if err != nil {
		return nil, err
	}
	path, query, _ := strings.Cut(target, "?")
	req.URL = &url.URL{Scheme: "http", Host: c.Addr, Opaque: path, RawQuery: query}
	if c.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.Token)
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", method, short(target), errors.Unwrap(err))
	}
	return resp, nil
}

// Get is Do for a read.
func (c *Client) Get(ctx context.Context, target string) (*Response, error) {
	return c.Do(ctx, http.MethodGet, target, nil)
}

// Post sends v as JSON.
func (c *Client) Post(ctx context.Context, target string, v any) (*Response, error) {
	return c.SendJSON(ctx, http.MethodPost, target, v)
}

// SendJSON sends v as JSON; header as in Do.
func (c *Client) SendJSON(ctx context.Context, method, target string, v any, header ...string) (*Response, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return c.Do(ctx, method, target, b, append(header, "Content-Type", "application/json")...)
}

// Index returns the X-Konsul-Index of the response, 0 if it has none.
func (a *Response) Index() uint64 {
	n, _ := strconv.ParseUint(a.Header.Get("X-Konsul-Index"), 10, 64)
	return n
}

// JSON decodes the body into v.
func (a *Response) JSON(v any) error {
	if err := json.Unmarshal(a.Body, v); err != nil {
		return fmt.Errorf("%s %s: body %.200q: %w", a.Method, short(a.Target), a.Body, err)
	}
	return nil
}

// Want returns nil if the response has this status, otherwise the response as an error.
func (a *Response) Want(status int) error {
	if a.Status == status {
		return nil
	}
	return fmt.Errorf("wanted status %d: %w", status, a.Err())
}

// Err returns the response as an *APIError, whatever its status.
func (a *Response) Err() error {
	e := &APIError{Method: a.Method, Target: a.Target, Status: a.Status}
	if json.Unmarshal(a.Body, e) != nil {
		e.Text = string(a.Body)
	}
	return e
}

// APIError is an error response as defined by the contract.
type APIError struct {
	Method, Target string `json:"-"`
	Status         int    `json:"-"`
	Text           string `json:"error"`
	Code           string `json:"code"`
	ModifyIndex    uint64 `json:"modify_index"`
	OldestIndex    uint64 `json:"oldest_index"`
}

func (e *APIError) Error() string {
	return fmt.Sprintf("%s %s: %d %s: %.300s", e.Method, short(e.Target), e.Status, e.Code, e.Text)
}

// Outcome is what a client knows about a write.
type Outcome int

// The three outcomes.
const (
	Done Outcome = iota
	NotDone
	Unknown
)

// OutcomeOf classifies the error of a write. Documented refusals and failed connection attempts
// are NotDone; after all other errors the write may have been applied.
func OutcomeOf(err error) Outcome {
	if err == nil {
		return Done
	}
	if e := (*APIError)(nil); errors.As(err, &e) {
		if e.Status == 504 || !Documented(e) {
			return Unknown
		}
		return NotDone
	}
	if client.IsNotApplied(err) {
		return NotDone
	}
	if op := (*net.OpError)(nil); (errors.As(err, &op) && op.Op == "dial") || errors.Is(err, syscall.ECONNREFUSED) {
		return NotDone
	}
	return Unknown
}

// codes is the contract's table of errors.
var codes = map[string]int{
	"bad_request":            400,
	"unauthenticated":        401,
	"forbidden":              403,
	"key_not_found":          404,
	"service_not_found":      404,
	"not_found":              404,
	"method_not_allowed":     405,
	"unsupported_media_type": 415,
	"cas_conflict":           409,
	"exists":                 409,
	"wrong_cluster":          409,
	"session_not_found":      404,
	"check_not_found":        404,
	"lock_held":              409,
	"lock_delay":             409,
	"not_holder":             409,
	"limit_reached":          409,
	"registry_full":          409,
	"not_integer":            409,
	"overflow":               409,
	"service_expired":        410,
	"compacted":              410,
	"too_large":              413,
	"overloaded":             429,
	"no_leader":              503,
	"not_ready":              503,
	"shutting_down":          503,
	"disk_full":              503,
	"outcome_unknown":        504,
	// Errors of membership requests and of a watch whose data was replaced.
	"member_not_found":  404,
	"last_voter":        409,
	"would_lose_quorum": 409,
	"not_voter":         409,
	"address_in_use":    409,
	"member_exists":     409,
	"not_admitted":      409,
	"has_state":         409,
	"removed":           409,
	"already_running":   409,
	"withheld":          409,
	"transfer_failed":   503,
	"not_formed":        503,
	"reset":             410,
}

// Documented reports whether the contract has this combination of status and code.
func Documented(e *APIError) bool { return e.Text != "" && codes[e.Code] == e.Status }

func short(target string) string {
	if len(target) > 120 {
		return target[:120] + "..."
	}
	return target
}

// AcrossElections repeats a request while it fails with one of the errors of a change of leader.
// It does so only in a Light run, where other tests can cause an election at any time.
func AcrossElections[T any](send func(context.Context) (T, error)) (result T, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	_ = testkit.Poll(testkit.Timeout, func() error {
		result, err = send(ctx)
		if e, ok := errors.AsType[*APIError](err); ok && Light() && e.ofElection() {
			return err
		}
		return nil
	})
	return result, err
}

// ofElection reports whether a change of leader can cause the error. The code not_ready has other
// causes, too, which a test must not hide.
func (e *APIError) ofElection() bool {
	return e.Code == "no_leader" || e.Code == "outcome_unknown" ||
		(e.Code == "not_ready" &&
			(strings.Contains(e.Text, "just been elected") || strings.Contains(e.Text, "no majority confirmed")))
}
