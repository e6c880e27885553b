package client

import (
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/apicall"
)

// Defaults of Config.
const (
	DefaultAddress      = "http://127.0.0.1:" + DefaultPort
	DefaultPort         = apicall.DefaultPort         // "8500"
	DefaultTimeout      = apicall.DefaultTimeout      // 15 s
	DefaultRetryTimeout = apicall.DefaultRetryTimeout // 15 s
)

// Config configures a client. The zero value is for a node on this machine.
type Config struct {
	// Addresses are API addresses of one cluster, "host", "host:port" or "http(s)://host:port".
	// A host alone means port 8500; with a scheme, the scheme's port. Default: DefaultAddress,
	// with TLS the same over https. A DNS name stands for all its IP addresses. The address of a
	// proxy may have a path, as in "https://lb.example/konsul".
	Addresses []string
	// LookupHost returns the IP addresses of a name in Addresses. Default: that of
	// net.DefaultResolver. With HTTPClient there is no default, so a name is one address. If you
	// set both, the client uses a clone of the *http.Transport for each name.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// Token is the secret of a token, for a cluster that needs one. It is sent with every request,
	// so use https outside of a machine.
	Token string
	// TokenFile is a file with the secret, instead of Token. The client follows its changes.
	TokenFile string
	// LoginRule and JWTFile make the client log in with the JWT in that file, instead of using
	// Token or TokenFile. See "Tokens" in the documentation of the package.
	LoginRule, JWTFile string
	// Author is the name that the client states, in at most 128 bytes of printable text. On a
	// cluster without tokens, its changes then have the author "NAME (unverified)". A cluster that
	// requires tokens ignores it. Default: none.
	Author string
	// TLS has the settings for https: the certificate authorities to trust, a client certificate,
	// the expected name in the server's certificate. If it is not nil, an address without a scheme
	// means https. Default: the system's authorities.
	TLS *tls.Config
	// CAFile is a PEM file with the authorities to trust. It overrides TLS.RootCAs, and implies
	// https as TLS does. New requests use a changed file within a second. While the file is missing
	// or invalid, the last authorities stay.
	CAFile string
	// HTTPClient sends the requests; it excludes TLS and CAFile. Redirects are never followed.
	// Its transport needs an ExpectContinueTimeout, or a refused upload is not retried. Default: a
	// new one with keep-alive connections.
	HTTPClient *http.Client
	// Timeout bounds one attempt of a request; a blocking read gets its wait on top.
	// Default: DefaultTimeout; negative = only the context bounds it.
	Timeout time.Duration
	// RetryTimeout bounds the retries of a call after its first failure. Default:
	// DefaultRetryTimeout; negative = no retries.
	RetryTimeout time.Duration
	// OverloadTimeout, if it is longer, replaces RetryTimeout for a call that gets ErrOverloaded.
	// A program can thus wait for a busy cluster, and still give up soon on one without a leader.
	OverloadTimeout time.Duration
	// FailFast makes a call return an error as soon as no address accepts a connection.
	FailFast bool
	// AutoIdempotency gives every write that has no idempotency key a random one, so that a write
	// with an unknown outcome can be repeated. The cluster stores a result for each key.
	// Concurrent writes that share a request also share its key.
	AutoIdempotency bool
	// DisableBatching gives each call its own request, and each write its own index. Set it if the
	// transport of HTTPClient needs the values in the context of each call. See "Batching" in the
	// documentation of the package.
	DisableBatching bool
	// OnRetry, if not nil, is called with the error of a failed attempt before the wait for the
	// next. For a login it is called from another goroutine.
	OnRetry func(err error)
}

// Client is a client of one cluster. It is safe for concurrent use and need not be closed;
// CloseIdleConnections closes its idle connections.
type Client struct {
	caller *apicall.Caller
	kept   *keptInstances
}

// New returns a client. It checks the configuration, but sends no request. It ignores the
// variables that [NewFromEnv] reads.
func New(cfg Config) (*Client, error) {
	caller, err := apicall.New(apicall.Config(cfg))
	if err != nil {
		return nil, err
	}
	return &Client{caller: caller, kept: &keptInstances{each: map[instanceKey]*Registration{}}}, nil
}

// WithToken returns a client with another token, and the same settings, connections and current
// address.
func (c *Client) WithToken(secret string) *Client { return c.with(c.caller.WithToken(secret)) }

// with returns a client that sends its requests through another caller.
func (c *Client) with(caller *apicall.Caller) *Client { return &Client{caller: caller, kept: c.kept} }

// Addresses returns the addresses, with their scheme, in the order of the configuration.
func (c *Client) Addresses() []string { return c.caller.Addresses() }

// CloseIdleConnections closes connections that no request is using, and cancels a running lookup
// or login.
func (c *Client) CloseIdleConnections() { c.caller.CloseIdleConnections() }
