package apicall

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

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/pemfile"
)

// Defaults of Config.
const (
	defaultHost         = "127.0.0.1:" + DefaultPort
	DefaultPort         = "8500"
	DefaultTimeout      = 15 * time.Second
	DefaultRetryTimeout = 15 * time.Second
)

// ExpectContinueTimeout is how long an upload waits for a node to accept it. After that time it
// sends its body anyway, because a proxy may ignore the header Expect.
const ExpectContinueTimeout = 5 * time.Second

// Config configures a Caller. client.Config documents the fields. Package client converts one type
// to the other, so the compiler keeps them equal.
type Config struct {
	Addresses       []string
	LookupHost      func(ctx context.Context, host string) ([]string, error)
	Token           string
	TokenFile       string
	LoginRule       string
	JWTFile         string
	Author          string
	TLS             *tls.Config
	CAFile          string
	HTTPClient      *http.Client
	Timeout         time.Duration
	RetryTimeout    time.Duration
	OverloadTimeout time.Duration
	FailFast        bool
	AutoIdempotency bool
	DisableBatching bool
	OnRetry         func(err error)
}

// Limits protect a host agent from the responses of a faulty server. The zero value has none.
type Limits struct {
	// WrapTransport, if not nil, may change or wrap the transport of the default HTTPClient. Each
	// name in Config.Addresses has a further transport, for which it is called, too. It is called
	// again, on any goroutine, when Config.CAFile changes.
	WrapTransport func(*http.Transport) http.RoundTripper
	// MaxResponseSize bounds the body of a response, in bytes. It does not apply to streams:
	// watches, downloads and Forward. Default: no limit.
	MaxResponseSize int64
}

// wrap applies WrapTransport.
func (l Limits) wrap(t *http.Transport) http.RoundTripper {
	if l.WrapTransport == nil {
		return t
	}
	return l.WrapTransport(t)
}

// Caller sends requests to the nodes of one cluster. It is safe for concurrent use.
type Caller struct {
	endpoints       *endpoints
	current         *atomic.Pointer[endpoint] // where calls begin
	monitors        *monitors
	batcher         *batcher // nil = each call has its own request
	http            *http.Client
	byName          map[string]*http.Client // for endpoints with an IP address, by their Host
	transport       *http.Transport         // below any wrapper; nil if unknown
	authorities     *pemfile.File           // nil if they never change
	maxResponse     int64
	tokens          tokenSource
	author          string
	timeout         time.Duration
	retryTimeout    time.Duration
	overloadTimeout time.Duration
	failFast        bool
	autoIdempotency bool
	onRetry         func(error)
	scheme          string // for addresses without one
}

// New returns a Caller. It checks the configuration, but sends no request.
func New(cfg Config) (*Caller, error) { return NewLimited(cfg, Limits{}) }

// NewLimited is New with limits.
func NewLimited(cfg Config, limits Limits) (*Caller, error) {
	if len(cfg.Addresses) == 0 {
		cfg.Addresses = []string{defaultHost}
	}
	if cfg.TLS != nil && cfg.HTTPClient != nil {
		return nil, errors.New("Config.TLS has no effect together with Config.HTTPClient: " +
			"set the TLS settings in its transport")
	}
	if err := wire.CheckAuthor(cfg.Author); err != nil {
		return nil, fmt.Errorf("Config.Author %w", err)
	}
	cfg, authorities, err := openAuthorities(cfg)
	if err != nil {
		return nil, err
	}
	c := &Caller{
		authorities:     authorities,
		monitors:        &monitors{running: map[monitorKey]*monitor{}},
		http:            cfg.HTTPClient,
		maxResponse:     limits.MaxResponseSize,
		author:          cfg.Author,
		timeout:         orDefault(cfg.Timeout, DefaultTimeout),
		retryTimeout:    orDefault(cfg.RetryTimeout, DefaultRetryTimeout),
		overloadTimeout: cfg.OverloadTimeout,
		failFast:        cfg.FailFast,
		autoIdempotency: cfg.AutoIdempotency,
		onRetry:         cfg.OnRetry,
		scheme:          "http",
	}
	if !cfg.DisableBatching {
		c.batcher = &batcher{queues: map[queueKey]*queue{}}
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
	if c.http == nil {
		c.http = &http.Client{Transport: newTransport(cfg.TLS)}
	}
	// Use a copy, because the caller's client may follow redirects, which could send a write twice.
	own := *c.http
	own.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.transport, _ = own.Transport.(*http.Transport)
	if cfg.HTTPClient == nil {
		build := func(cfg Config) http.RoundTripper { return limits.wrap(newTransport(cfg.TLS)) }
		own.Transport = c.followAuthorities(cfg, limits.wrap(c.transport), build)
	}
	c.http = &own
	if err := c.setNames(cfg, limits); err != nil {
		return nil, err
	}
	tokens, err := newTokenSource(cfg, c)
	if err != nil {
		return nil, err
	}
	c.tokens = tokens
	return c, nil
}

// WithTimeout returns a Caller with another Config.Timeout. It shares everything else with c.
func (c *Caller) WithTimeout(d time.Duration) *Caller {
	other := *c
	other.timeout = d
	return &other
}

// startingAt returns a Caller whose calls begin at e, and which changes nodes independently of c.
func (c *Caller) startingAt(e *endpoint) *Caller {
	other := *c
	other.current = new(atomic.Pointer[endpoint])
	other.current.Store(e)
	return &other
}

// Node returns a Caller of one address only, with the same settings, token and connections. If c
// uses HTTPS for any of its addresses, an address without a scheme means HTTPS.
func (c *Caller) Node(address string) (*Caller, error) {
	parsed, err := parseAddress(address, c.scheme)
	if err != nil {
		return nil, err
	}
	return c.only(newEndpoint(*parsed, netip.Addr{})), nil
}

// Nodes returns a Caller like that of Node for each address, and for each IP address of a name.
func (c *Caller) Nodes(ctx context.Context) []*Caller {
	if l := c.endpoints.refresh(lookupEvery); l != nil && l.awaited {
		l.wait(ctx)
	}
	var nodes []*Caller
	for _, e := range c.endpoints.all() {
		nodes = append(nodes, c.only(e))
	}
	return nodes
}

func (c *Caller) only(e *endpoint) *Caller {
	one := *c
	one.setEndpoints(e)
	return &one
}

// NumNodes returns the number of nodes that a call may try at the moment.
func (c *Caller) NumNodes() int { return len(c.endpoints.all()) }

// WithToken returns a Caller with another token, and the same settings, connections and current
// address.
func (c *Caller) WithToken(secret string) *Caller {
	other := *c
	other.tokens = FollowFile("", secret)
	return &other
}

// Secret returns the secret that a call would send now. It logs in if that is necessary.
func (c *Caller) Secret(ctx context.Context) (string, error) {
	current, failed := c.tokens.get(ctx, "")
	if failed != nil {
		return "", failed
	}
	return current.secret, nil
}

// WithConnectionsOf returns a Caller with the settings and the current address of c that uses the
// connections of owner. So its requests do not compete with those of c for a connection.
// Both must have the same Config.
func (c *Caller) WithConnectionsOf(owner *Caller) *Caller {
	other := *c
	other.http, other.transport = owner.http, owner.transport
	other.byName = owner.byName
	other.monitors = owner.monitors
	other.batcher = owner.batcher
	return &other
}

// Addresses returns the addresses, with their scheme, in the order of the configuration.
func (c *Caller) Addresses() []string {
	out := make([]string, len(c.endpoints.addresses))
	for i, address := range c.endpoints.addresses {
		out[i] = address.String()
	}
	return out
}

// CloseIdleConnections closes connections that no request is using, and cancels a running lookup
// or login.
func (c *Caller) CloseIdleConnections() {
	if l, ok := c.tokens.(*login); ok {
		l.interrupt()
	}
	if l := c.endpoints.last.Load(); l != nil {
		l.cancel()
	}
	c.http.CloseIdleConnections()
	for _, named := range c.byName {
		named.CloseIdleConnections()
	}
}

// CheckAddress returns the error that New would return for an element of Config.Addresses.
func CheckAddress(text string) error {
	_, err := parseAddress(text, "http")
	return err
}

func parseAddress(text, scheme string) (*url.URL, error) {
	if strings.ContainsAny(text, "@?") { // the error must not quote a password or a token
		return nil, errors.New("an address has more than a scheme, a host, a port and a path: " +
			"remove the user or the query")
	}
	full := strings.TrimSpace(text)
	bare := !strings.Contains(full, "://")
	if bare {
		if ip, err := netip.ParseAddr(full); err == nil && ip.Is6() {
			full = "[" + strings.Replace(full, "%", "%25", 1) + "]"
		}
		full = scheme + "://" + full
	}
	u, err := url.Parse(full)
	if err == nil { // Go accepts some zones of IPv6 that it cannot read once it has printed them
		_, err = url.Parse(u.String())
	}
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" {
		return nil, fmt.Errorf("address %q is not host, host:port or http(s)://host:port/path", text)
	}
	prefix := strings.TrimRight(u.Path, "/")
	if u.EscapedPath() != u.Path || mayBeNormalized(prefix) || u.Fragment != "" {
		return nil, fmt.Errorf("address %q does not end with a plain path such as /konsul", text)
	}
	if _, err := strconv.Atoi(u.Hostname()); err == nil && u.Port() == "" {
		return nil, fmt.Errorf("address %q has no host: did you mean localhost:%s?", text, u.Hostname())
	}
	if bare && u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), DefaultPort)
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: prefix}, nil
}

// newTransport returns http.DefaultTransport with a shorter dial timeout (fail-over waits for it),
// more idle connections to one node, and no compression, which costs more than it saves inside a
// data centre. It also uses HTTP/1.1 over TLS, so that requests have separate connections and do
// not delay each other.
func newTransport(secure *tls.Config) *http.Transport {
	return &http.Transport{
		TLSClientConfig:       secure,
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: 3 * time.Second, KeepAlive: 30 * time.Second}).DialContext,
		TLSHandshakeTimeout:   5 * time.Second,
		MaxIdleConns:          1024,
		MaxIdleConnsPerHost:   256,
		IdleConnTimeout:       90 * time.Second,
		DisableCompression:    true,
		ExpectContinueTimeout: ExpectContinueTimeout,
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
