package apicall

import (
	"errors"
	"net/http"
	"net/url"
)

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
	if err != nil || proxy == nil {
		return
	}
	e.Proxy = proxy.Host
	if errors.Is(e, ErrNotKonsul) {
		e.Message = "the proxy " + e.Proxy + " responded instead of " + address.Host + ": " + e.Message
	} else {
		e.Message += " through the proxy " + e.Proxy
	}
}
