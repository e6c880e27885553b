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

// HTTPTarget is a Konsul cluster.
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
	// Consul sends puts and gets to /v1/kv. It has no effect with Client.
	Consul bool
	// Timeout bounds an operation (see the package's trade-offs); 0 = 10 s. Client has its own.
	Timeout time.Duration
}

const defaultHTTPTimeout = 10 * time.Second

// KeyName returns the name of a key.
func (t *HTTPTarget) KeyName(key uint64) string {
	return fmt.Sprintf("%s%010d", t.Prefix, key)
}

// Close closes the idle connections of Client.
func (t *HTTPTarget) Close() error {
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
	w := &HTTPWorker{target: t, ctx: ctx, timeout: t.Timeout, next: id % len(t.Addresses)}
	if w.timeout <= 0 {
		w.timeout = defaultHTTPTimeout
	}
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

// appendRequest appends the request of an operation to b. A get requests the raw value, as a client
// that needs only the value would do; it is also the cheapest for both sides.
func (t *HTTPTarget) appendRequest(b []byte, address *url.URL, op *Op) []byte {
	head := " HTTP/1.1\r\nHost: " + address.Host + "\r\n"
	if t.Token != "" {
		head += "Authorization: Bearer " + t.Token + "\r\n"
	}
	path, stale := "/kv/", "&consistency=stale"
	if t.Consul {
		path, stale = "/v1/kv/", "&stale"
	}
	switch op.Kind {
	case Put:
		return fmt.Appendf(b, "PUT %s%s%s%sContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n%s",
			address.Path, path, t.KeyName(op.Key), head, len(op.Value), op.Value)
	case Batch:
		body := t.batchBody(op.Items)
		return fmt.Appendf(b, "POST %s/batch/set%sContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
			address.Path, head, len(body), body)
	}
	target := path + t.KeyName(op.Key) + "?raw=true"
	switch {
	case op.Kind == List && t.Consul:
		target = path + ListPrefix(t.KeyName(op.Key)) + "?recurse"
	case op.Kind == List:
		target = "/kv?values=true&prefix=" + ListPrefix(t.KeyName(op.Key))
	}
	if t.Stale {
		target += stale
	}
	return fmt.Appendf(b, "GET %s%s%s\r\n", address.Path, target, head)
}

// batchBody returns the JSON of a batch. Keys and values need no escaping, because of the
// characters allowed in Prefix and used in values.
func (t *HTTPTarget) batchBody(items []Item) []byte {
	body := []byte(`{"items":{`)
	for i, item := range items {
		if i > 0 {
			body = append(body, ',')
		}
		body = fmt.Appendf(body, `"%s":"%s"`, t.KeyName(item.Key), item.Value)
	}
	return append(body, "}}"...)
}
