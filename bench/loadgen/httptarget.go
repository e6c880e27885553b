package loadgen

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"github.com/neogan74/konsul/client"
)

// HTTPTarget is a Konsul cluster, or the JSON gateway of an etcd cluster.
type HTTPTarget struct {
	// Client sends the operations of all workers, as in an application. If it is nil, each worker
	// sends single requests on its own connection. These workers are spread over the addresses, and
	// one whose connection fails continues with the next address.
	Client *client.Client
	// Addresses are URLs, "http://host:port" or "https://host:port", which may have a path.
	Addresses []string
	// Token is sent with every request, if not empty.
	Token string
	// TLS is for https; nil = the system's authorities.
	TLS *tls.Config
	// Prefix precedes the number in the name of each key. It may contain only '/' and
	// characters that are unreserved in a URL.
	Prefix string
	// Stale reads locally instead of linearizably.
	Stale bool
	// API and Connection describe the single requests. They have no effect with Client.
	API        API
	Connection Connection
	// Timeout bounds an operation (see the package's trade-offs); 0 = 10 s. Client has its own.
	Timeout time.Duration

	http2 sharedTransport
}

// Connection is the way in which single requests use connections.
type Connection string

// The ways to use connections. The zero value means KeepAlive.
const (
	// KeepAlive gives each worker one connection of HTTP/1.1.
	KeepAlive Connection = "keep-alive"
	// PerRequest opens a connection of HTTP/1.1 for each request, as a call of curl does.
	PerRequest Connection = "per-request"
	// HTTP2 lets all workers share the client of net/http. It needs https.
	HTTP2 Connection = "http2"
)

const defaultHTTPTimeout = 10 * time.Second

// KeyName returns the name of a key.
func (t *HTTPTarget) KeyName(key uint64) string {
	return fmt.Sprintf("%s%010d", t.Prefix, key)
}

// Close closes the idle connections that the workers share.
func (t *HTTPTarget) Close() error {
	if t.Connection == HTTP2 {
		t.http2.get(t.TLS).CloseIdleConnections()
	}
	if t.Client != nil {
		t.Client.CloseIdleConnections()
	}
	return nil
}

// NewWorker returns a caller of Client. Without Client, it connects to one of the addresses, chosen
// by id, or to the next one that accepts the connection.
func (t *HTTPTarget) NewWorker(ctx context.Context, id int) (Worker, error) {
	if t.Client != nil {
		return clientWorker{t}, nil
	}
	if len(t.Addresses) == 0 {
		return nil, errors.New("no addresses")
	}
	first, timeout := id%len(t.Addresses), t.Timeout
	if timeout <= 0 {
		timeout = defaultHTTPTimeout
	}
	if t.Connection == HTTP2 {
		return http2Worker{t, t.Addresses[first], timeout}, nil
	}
	w := &HTTPWorker{target: t, ctx: ctx, timeout: timeout, next: first}
	var errs []error
	for range t.Addresses {
		err := w.connect()
		if err == nil {
			return w, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// dial connects to an address. It also returns the parsed address.
func (t *HTTPTarget) dial(
	ctx context.Context, address string, timeout time.Duration,
) (conn net.Conn, u *url.URL, err error) {
	u, err = url.Parse(address)
	if err != nil || u.Host == "" {
		return nil, nil, fmt.Errorf("address %q is not a URL", address)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch u.Scheme {
	case "http":
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", withPort(u, "80"))
	case "https":
		conn, err = (&tls.Dialer{Config: t.TLS}).DialContext(ctx, "tcp", withPort(u, "443"))
	default:
		err = fmt.Errorf("address %q is neither http nor https", address)
	}
	return conn, u, err
}

func withPort(u *url.URL, port string) string {
	if u.Port() != "" {
		port = u.Port()
	}
	return net.JoinHostPort(u.Hostname(), port)
}
