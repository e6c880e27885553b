package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Defaults of Config.
const (
	DefaultAddress      = "http://" + defaultHost
	defaultHost         = "127.0.0.1:" + DefaultPort
	DefaultPort         = "8500"
	DefaultTimeout      = 15 * time.Second
	DefaultRetryTimeout = 15 * time.Second
)

// Config configures a client. The zero value is for a node on this machine.
type Config struct {
	// Addresses are API addresses of one cluster, "host", "host:port" or "http(s)://host:port".
	// A host alone means port 8500; with a scheme, the scheme's port. Default: DefaultAddress,
	// with TLS the same over https. A DNS name stands for all its IP addresses.
	Addresses []string
	// LookupHost returns the IP addresses of a name in Addresses. Default: that of
	// net.DefaultResolver. With HTTPClient there is no default, so a name is one address. If you
	// set both, the client uses a clone of the *http.Transport for each name.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// Token is the secret of a token, for a cluster that needs one. It is sent with every request,
	// so use https outside of a machine.
	Token string
	// TLS has the settings for https: the certificate authorities to trust, a client certificate,
	// the expected name in the server's certificate. If it is not nil, an address without a scheme
	// means https. Default: the system's authorities.
	TLS *tls.Config
	// HTTPClient sends the requests; it excludes TLS. Redirects are never followed. Default: a new
	// one with keep-alive connections.
	HTTPClient *http.Client
	// WrapTransport, if not nil, may change or wrap the transport of the default HTTPClient. Each
	// name in Addresses has a further transport, for which it is called, too.
	WrapTransport func(*http.Transport) http.RoundTripper
	// MaxResponseSize bounds the body of a response, in bytes. It does not apply to streams:
	// watches, downloads and Forward. Default: no limit.
	MaxResponseSize int64
	// Timeout bounds one attempt of a request; a blocking read gets its wait on top.
	// Default: DefaultTimeout; negative = only the context bounds it.
	Timeout time.Duration
	// RetryTimeout bounds the retries of a call after its first failure. Default:
	// DefaultRetryTimeout; negative = no retries.
	RetryTimeout time.Duration
	// FailFast makes a call return an error as soon as no address accepts a connection.
	FailFast bool
	// AutoIdempotency gives every write that has no idempotency key a random one, so that a write
	// with an unknown outcome can be repeated. The cluster has to store the result of each.
	AutoIdempotency bool
	// OnRetry, if not nil, is called with the error of a failed attempt before the wait for the
	// next.
	OnRetry func(err error)
}

// Client is a client of one cluster. It is safe for concurrent use and need not be closed;
// CloseIdleConnections closes its idle connections.
type Client struct {
	endpoints       *endpoints
	current         *atomic.Pointer[endpoint] // where calls begin
	probes          *probes
	http            *http.Client
	byName          map[string]*http.Client // for endpoints with an IP address, by their Host
	transport       *http.Transport         // below any wrapper; nil if unknown
	maxResponse     int64
	token           string
	timeout         time.Duration
	retryTimeout    time.Duration
	failFast        bool
	autoIdempotency bool
	onRetry         func(error)
	kept            *keptInstances
	scheme          string // for addresses without one
}

// New returns a client. It checks the configuration, but sends no request.
func New(cfg Config) (*Client, error) {
	if len(cfg.Addresses) == 0 {
		cfg.Addresses = []string{defaultHost}
	}
	if cfg.TLS != nil && cfg.HTTPClient != nil {
		return nil, errors.New("Config.TLS has no effect together with Config.HTTPClient: set the TLS settings in its transport")
	}
	c := &Client{
		probes:          new(probes),
		http:            cfg.HTTPClient,
		maxResponse:     cfg.MaxResponseSize,
		token:           cfg.Token,
		timeout:         orDefault(cfg.Timeout, DefaultTimeout),
		retryTimeout:    orDefault(cfg.RetryTimeout, DefaultRetryTimeout),
		failFast:        cfg.FailFast,
		autoIdempotency: cfg.AutoIdempotency,
		onRetry:         cfg.OnRetry,
		kept:            &keptInstances{each: map[instanceKey]*Registration{}},
		scheme:          "http",
	}
	if cfg.TLS != nil {
		c.scheme = "https"
	}
	var list []*endpoint
	for _, text := range cfg.Addresses {
		address, err := parseAddress(text, c.scheme)
		if err != nil {
			return nil, err
		}
		list = append(list, newEndpoint(*address, netip.Addr{}))
	}
	c.setEndpoints(list...)
	if slices.ContainsFunc(list, func(e *endpoint) bool { return e.Scheme == "https" }) {
		c.scheme = "https" // for Node
	}
	if strings.ContainsAny(cfg.Token, "\r\n") {
		return nil, errors.New("the token has a line break in it")
	}
	if c.http == nil {
		c.http = &http.Client{Transport: newTransport(cfg.TLS)}
	}
	// A copy, because the caller's client may follow redirects, which could send a write twice.
	own := *c.http
	own.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.transport, _ = own.Transport.(*http.Transport)
	if cfg.HTTPClient == nil && cfg.WrapTransport != nil {
		own.Transport = cfg.WrapTransport(c.transport)
	}
	c.http = &own
	if err := c.setNames(cfg); err != nil {
		return nil, err
	}
	return c, nil
}

// Node returns a client of one address only, with the same settings, token and connections. A name
// counts as one node here: the first of its IP addresses that accepts a connection.
//
// If c uses HTTPS for any of its addresses, an address without a scheme means HTTPS. So the token
// does not go in plain text to the Peer.APIAddress of a member that speaks HTTP.
func (c Cluster) Node(address string) (*Client, error) {
	parsed, err := parseAddress(address, c.client.scheme)
	if err != nil {
		return nil, err
	}
	return c.client.only(newEndpoint(*parsed, netip.Addr{})), nil
}

// Nodes returns a client like that of Node for each address, and for each IP address of a name. A
// name counts as one node if its lookups have failed, or if ctx ends before the first one.
func (c Cluster) Nodes(ctx context.Context) []*Client {
	if l := c.client.endpoints.refresh(lookupEvery); l != nil && l.awaited {
		l.wait(ctx)
	}
	var nodes []*Client
	for _, e := range c.client.endpoints.all() {
		nodes = append(nodes, c.client.only(e))
	}
	return nodes
}

func (c *Client) only(e *endpoint) *Client {
	one := *c
	one.setEndpoints(e)
	return &one
}

// Addresses returns the addresses, with their scheme, in the order of the configuration.
func (c *Client) Addresses() []string {
	out := make([]string, len(c.endpoints.addresses))
	for i, address := range c.endpoints.addresses {
		out[i] = address.String()
	}
	return out
}

// CloseIdleConnections closes connections that no request is using, and cancels a running lookup.
func (c *Client) CloseIdleConnections() {
	if l := c.endpoints.last.Load(); l != nil {
		l.cancel()
	}
	c.http.CloseIdleConnections()
	for _, named := range c.byName {
		named.CloseIdleConnections()
	}
}

func parseAddress(text, scheme string) (*url.URL, error) {
	full := strings.TrimSpace(text)
	bare := !strings.Contains(full, "://")
	if bare {
		if ip, err := netip.ParseAddr(full); err == nil && ip.Is6() {
			full = "[" + strings.Replace(full, "%", "%25", 1) + "]"
		}
		full = scheme + "://" + full
	}
	u, err := url.Parse(full)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" {
		return nil, fmt.Errorf("address %q is not host, host:port or http(s)://host:port", text)
	}
	if strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" || u.User != nil {
		return nil, fmt.Errorf("address %q has more than a scheme, a host and a port", text)
	}
	if _, err := strconv.Atoi(u.Hostname()); err == nil && u.Port() == "" {
		return nil, fmt.Errorf("address %q has no host: did you mean localhost:%s?", text, u.Hostname())
	}
	if bare && u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), DefaultPort)
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host}, nil
}

// newTransport returns http.DefaultTransport with a shorter dial timeout (fail-over waits for it),
// more idle connections to one node, and no compression, which costs more than it saves inside a
// data centre. It also uses HTTP/1.1 over TLS, so that requests have separate connections and do
// not delay each other.
func newTransport(secure *tls.Config) *http.Transport {
	return &http.Transport{
		TLSClientConfig:     secure,
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: 3 * time.Second, KeepAlive: 30 * time.Second}).DialContext,
		TLSHandshakeTimeout: 5 * time.Second,
		MaxIdleConns:        1024,
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     90 * time.Second,
		DisableCompression:  true,
	}
}

// orDefault returns the default for 0, and 0 (off) for a negative value.
func orDefault(d, def time.Duration) time.Duration {
	switch {
	case d == 0:
		return def
	case d < 0:
		return 0
	}
	return d
}
