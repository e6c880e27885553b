package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/peer"
)

// The limits of a response from another node over HTTP. They allow for some 200 members. A node
// asks up to maxRecords addresses at a time, and a value of 3 bytes can become a whole wire.Peer.
const (
	maxBody    = 128 << 10 // bytes
	maxObjects = 512
	maxValues  = 8192
)

// httpClient calls the HTTP API of other nodes. It is used before this node shares a cluster id
// with them, which internal/peer requires.
type httpClient struct {
	network Network
	tls     func() *tls.Config
	rt      http.RoundTripper
}

// Network resolves host names and opens connections, like net.Resolver and net.Dialer.
type Network interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

type systemNetwork struct {
	*net.Resolver
	*net.Dialer
}

// endpoint is the API of one node.
type endpoint struct {
	base string // see baseURL
	ip   string // one of the addresses of the host in base; "" = any
}

// resolve returns the IP addresses of the host in base. It keeps no result, because the records of
// a name change when nodes move.
func (h *httpClient) resolve(ctx context.Context, base string) ([]string, error) {
	u, err := url.Parse(base)
	if err != nil || h.rt != nil {
		return []string{""}, err
	}
	ips, err := h.network.LookupHost(ctx, u.Hostname())
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	slices.Sort(ips)
	return slices.Compact(ips), nil
}

// do sends req to ip. The URL keeps the host name, so the Host header has it and the certificate is
// checked for it. Requests are rare, so connections are not kept.
func (h *httpClient) do(req *http.Request, ip string) (*http.Response, error) {
	// A redirect could send a join to an address that was not configured.
	c := http.Client{
		Transport:     h.rt,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if h.rt == nil {
		t := &http.Transport{
			DisableKeepAlives:     true,
			TLSHandshakeTimeout:   time.Minute,
			ResponseHeaderTimeout: time.Minute,
			Protocols:             new(http.Protocols),
		}
		t.Protocols.SetHTTP1(true) // HTTP/2 cannot upgrade a connection; see status
		t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if _, port, err := net.SplitHostPort(addr); err == nil && ip != "" {
				addr = net.JoinHostPort(ip, port)
			}
			return h.network.DialContext(ctx, network, addr)
		}
		if h.tls != nil {
			t.TLSClientConfig = h.tls()
		}
		defer t.CloseIdleConnections() // also ends a dial that has outlived the request
		c.Transport = outbound.Transport(t)
	}
	resp, err := c.Do(req)
	// Drop the parsed certificates from the error. They can take megabytes, and the callers keep an
	// error for each address.
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		*untrusted = tls.CertificateVerificationError{Err: errors.New(untrusted.Err.Error())}
	}
	return resp, err
}

// baseURL returns the address with a scheme and without a trailing slash.
func baseURL(addr string) (string, error) {
	addr = strings.TrimSpace(addr)
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil {
		return "", &InvalidError{Field: "join", Why: err.Error()}
	}
	if u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return "", &InvalidError{Field: "join", Why: fmt.Sprintf("%q is not an API address", addr)}
	}
	return u.Scheme + "://" + u.Host + strings.TrimRight(u.Path, "/"), nil
}

// NodeProtocol is the protocol that a node asks an API to upgrade to. An API that needs tokens then
// hands the connection over to the port for nodes, where the node authenticates itself.
const NodeProtocol = "konsul-node"

// status asks the API at e for the node's status. If conn is not nil, there is no response yet:
// the API has handed the connection over.
func (h *httpClient) status(ctx context.Context, e endpoint, out *Status) (conn net.Conn, err error) {
	var raw net.Conn
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { raw = got.Conn }}
	traced := httptrace.WithClientTrace(ctx, trace)
	req, err := http.NewRequestWithContext(traced, http.MethodGet, e.base+"/cluster/status", nil)
	if err != nil {
		return nil, fmt.Errorf("asking %s: %w", e.base, err)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", NodeProtocol)
	resp, err := h.do(req, e.ip)
	if err != nil {
		return nil, err // includes method and URL
	}
	if stream, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return &handedOver{Conn: raw, stream: stream}, nil
	}
	return nil, readResponse(req.URL.String(), resp, out)
}

// handedOver is a connection that began with an HTTP request. stream also has the bytes that were
// read ahead.
type handedOver struct {
	net.Conn
	stream io.ReadWriteCloser
}

func (h *handedOver) Read(b []byte) (int, error)  { return h.stream.Read(b) }
func (h *handedOver) Write(b []byte) (int, error) { return h.stream.Write(b) }
func (h *handedOver) Close() error                { return h.stream.Close() }

func (h *httpClient) post(ctx context.Context, e endpoint, path string, in, out any) error {
	b, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encoding request: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.base+path, bytes.NewReader(b))
	if err != nil {
		return fmt.Errorf("asking %s: %w", e.base, err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := h.do(req, e.ip)
	if err != nil {
		return err // includes method and URL
	}
	return readResponse(req.URL.String(), resp, out)
}

// readResponse reads at most maxBody. A response other than 2xx is returned as the error in its
// body.
func readResponse(url string, resp *http.Response, out any) error {
	defer resp.Body.Close()
	b, err := outbound.ReadAll(resp.Body, maxBody)
	if err != nil {
		return fmt.Errorf("reading response of %s: %w", url, err)
	}
	if bytes.Count(b, []byte("{")) > maxObjects || bytes.Count(b, []byte(",")) > maxValues {
		return fmt.Errorf("reading response of %s: %w", url, outbound.ErrTooMuch)
	}
	if resp.StatusCode/100 != 2 {
		return httpError(url, resp.StatusCode, b)
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("reading response of %s: %w", url, err)
	}
	return nil
}

var errSpeaksHTTPS = errors.New("the request was sent as HTTP to a port for HTTPS")

// httpError returns the error in a response of a node's API.
func httpError(url string, status int, body []byte) error {
	if bytes.Contains(body, []byte("HTTP request to an HTTPS server")) { // net/http's own response
		return errSpeaksHTTPS
	}
	var e wire.Error
	if json.Unmarshal(body, &e) != nil || e.Text == "" {
		return fmt.Errorf("%s responded with status %d", url, status)
	}
	return fromCode(e.Code, e.Field, e.Text)
}

// nonNodeResponded reports whether a program other than a node responded to a request. If not, the
// node at the address may be down.
func nonNodeResponded(err error) bool {
	var network *net.OpError
	refused := errors.As(err, &network) && network.Op == "dial"
	return !refused && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled)
}

// explainTLS returns a hint for the operator if only one of two nodes uses TLS, or one does not
// trust the other's certificate; "" for any other error.
func explainTLS(err error) string {
	var untrusted *tls.CertificateVerificationError
	var network *net.OpError
	switch {
	// the API was reached, and has handed the connection over
	case errors.Is(err, peer.ErrNotSent) && !errors.Is(err, context.DeadlineExceeded):
		return "the nodes do not accept each other: all nodes of a cluster need the same secret " +
			"(tls.cluster_key_file), or certificates of the same authority (tls.peer)"
	case errors.Is(err, errSpeaksHTTPS):
		return "it uses HTTPS: write https:// before the address, or give this node a certificate, too (tls.cert_file)"
	case strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		return "it does not use HTTPS: " +
			"write http:// before the address, or give that node a certificate, too (tls.cert_file)"
	case errors.As(err, &untrusted):
		return "its certificate is not trusted: it needs the name in the address, " +
			"and an authority that is in this node's tls.cert_file or tls.client_ca_file, or the system's"
	case errors.As(err, &network) && network.Op == "remote error":
		return "it does not trust this node's certificate (tls.cert_file): its tls.client_ca_file needs the authority"
	}
	return ""
}
