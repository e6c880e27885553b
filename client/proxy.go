package client

import (
	"errors"
	"net/http"
	"net/url"
)

// nameProxy adds to e the proxy between the client and the node at address, if there is one and it
// may be the cause: there was no connection, no response, or one that is not from Konsul.
func (c *Client) nameProxy(e *Error, address *url.URL) {
	if !e.foreign && e.Status != 0 {
		return
	}
	transport := c.transport
	if c.http.Transport == nil {
		transport, _ = http.DefaultTransport.(*http.Transport)
	}
	if transport == nil || transport.Proxy == nil {
		return
	}
	proxy, err := transport.Proxy(&http.Request{URL: address, Host: address.Host})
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
