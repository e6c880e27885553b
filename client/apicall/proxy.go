package apicall

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/postmethod"
)

// proxyFailures has the meaning of the statuses with which a load balancer reports its own failure.
var proxyFailures = map[int]string{
	http.StatusRequestEntityTooLarge: "refused the request as too large",
	http.StatusRequestURITooLong:     "refused the URL as too long",
	http.StatusBadGateway:            "could not reach a node, or lost the connection to it",
	http.StatusServiceUnavailable:    "has no node available",
	http.StatusGatewayTimeout:        "stopped waiting for the response of a node",
}

// goesAsPost reports whether a PUT or a DELETE is sent as a POST. Requests below /v1 go only to
// the host agent on this machine.
func (r *Request) goesAsPost() bool {
	// A host agent of an earlier version would not see the logout, and would add its default token.
	if r.Path == "/acl/self" && r.token.secret == "" {
		return false
	}
	return postmethod.Covers(r.Method) && !r.Read && !r.ownMethod && !strings.HasPrefix(r.Path, "/v1/")
}

// needsOwnMethod reports whether a node of an earlier version has refused such a POST, as happens
// during an upgrade, and the request can be sent again.
func (r *Request) needsOwnMethod(failed *Error) bool {
	unknown := failed.Status == http.StatusMethodNotAllowed ||
		strings.HasPrefix(failed.Message, `unknown parameter "`+postmethod.Parameter+`"`)
	return unknown && r.goesAsPost() && !r.spent.Load()
}

// IsUnknownToNode reports whether a node lacks the endpoint or a parameter of a request, as one of
// an earlier version may. Its codes are also those of a missing object and of a bad value.
func IsUnknownToNode(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && (strings.HasPrefix(e.Message, "no such endpoint") || strings.HasPrefix(e.Message, "unknown parameter"))
}

// proxyFor returns the proxy for the requests to address; nil if there is none, or it is unknown.
func (c *Caller) proxyFor(address *url.URL) (proxy *url.URL, err error) {
	transport := c.transport
	if c.http.Transport == nil {
		transport, _ = http.DefaultTransport.(*http.Transport)
	}
	if transport != nil && transport.Proxy != nil {
		proxy, err = transport.Proxy(&http.Request{URL: address, Host: address.Host})
	}
	return proxy, err
}

// nameProxy adds to e the proxy between the client and the node at address, if there is one and it
// may be the cause: there was no connection, no response, or one that is not from Konsul.
func (c *Caller) nameProxy(e *Error, address *endpoint) {
	if !e.foreign && e.Status != 0 {
		return
	}
	proxy, err := c.proxyFor(&address.URL)
	hasForwardProxy := err == nil && proxy != nil
	switch {
	case hasForwardProxy && errors.Is(e, ErrNotKonsul):
		e.Proxy = proxy.Host
		e.Message = "the proxy " + e.Proxy + " responded instead of " + address.Host + ": " + e.Message
	case hasForwardProxy:
		e.Proxy = proxy.Host
		e.Message += " through the proxy " + e.Proxy
	case proxyFailures[e.Status] != "": // the address itself is that of a proxy
		e.Proxy = address.Host
		e.Message = "the proxy at " + e.Proxy + " " + proxyFailures[e.Status]
	}
}

const (
	// largeBody is the size in bytes above which a body may not fit into the buffer of a socket.
	largeBody = 64 << 10
	// refusalWait is how long a request waits for a response after sending its body has failed.
	refusalWait = time.Second
)

// exchange sends a request and returns the beginning of its response.
//
// A proxy that refuses a large body may respond and close the connection while the client is still
// sending. net/http then returns the response or the failed write, whichever it notices first. So
// exchange delays the report of a failed write.
func (c *Caller) exchange(address *endpoint, req *http.Request) (*http.Response, error) {
	if req.ContentLength < 0 || req.ContentLength > largeBody {
		pending, end := context.WithCancel(req.Context())
		defer end()
		delay := func(write httptrace.WroteRequestInfo) {
			if write.Err != nil {
				_ = sleep.For(pending, refusalWait)
			}
		}
		req = req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{WroteRequest: delay}))
	}
	return c.httpFor(address).Do(req)
}
