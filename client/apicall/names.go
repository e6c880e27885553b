package apicall

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// setNames decides which addresses the client looks up, and gives each of them a transport.
func (c *Caller) setNames(cfg Config, limits Limits) error {
	if cfg.HTTPClient != nil {
		if cfg.LookupHost == nil {
			return nil // its dialer may give names another meaning, as a tunnel does
		}
		if c.transport == nil || c.transport.DialTLSContext != nil {
			return errors.New("Config.LookupHost needs an *http.Transport without DialTLSContext in " +
				"Config.HTTPClient: set only one of the two")
		}
	}
	s := c.endpoints
	s.lookupHost = cfg.LookupHost
	if s.lookupHost == nil {
		s.lookupHost = net.DefaultResolver.LookupHost
	}
	c.byName = map[string]*http.Client{}
	for _, address := range s.addresses {
		host := address.Hostname()
		if _, err := netip.ParseAddr(host); err == nil || strings.EqualFold(host, "localhost") {
			continue
		}
		if proxy, err := c.proxyFor(&address); err != nil || proxy != nil {
			continue // the proxy resolves the name
		}
		s.names = append(s.names, address)
		named := *c.http
		build := func(cfg Config) http.RoundTripper { return c.transportFor(cfg, limits, host) }
		named.Transport = c.followAuthorities(cfg, build(cfg), build)
		c.byName[address.Host] = &named
	}
	return nil
}

// transportFor returns the transport to the IP addresses of a name. The URL of a request has the IP
// address, so that each node has its own connections. The certificate must still have the name.
func (c *Caller) transportFor(cfg Config, limits Limits, name string) http.RoundTripper {
	t := newTransport(cfg.TLS)
	if cfg.HTTPClient != nil {
		t = c.transport.Clone()
	}
	var wrapped http.RoundTripper = t
	if cfg.HTTPClient == nil {
		wrapped = limits.wrap(t)
	}
	t.Proxy = nil // NO_PROXY may have the name, but not its IP addresses
	t.TLSClientConfig = cmp.Or(t.TLSClientConfig.Clone(), new(tls.Config))
	t.TLSClientConfig.ServerName = cmp.Or(t.TLSClientConfig.ServerName, name)
	return wrapped
}

// httpFor returns the HTTP client for the requests to e.
func (c *Caller) httpFor(e *endpoint) *http.Client {
	if e.ip.IsValid() {
		return c.byName[e.Host]
	}
	return c.http
}
