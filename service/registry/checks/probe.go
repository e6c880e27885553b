package checks

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/persistence/record"
)

const (
	// maxRedirects bounds the redirects of a run. They are followed only within the original
	// host: a service must not send this node elsewhere.
	maxRedirects = 3
	// maxHeaderBytes bounds the headers of a response.
	maxHeaderBytes = 64 << 10
)

// result is the outcome of one run of a check.
type result struct {
	status record.Status // or unknown
	output string
	// noResponse is set if the service neither responded nor refused the connection.
	noResponse bool
}

// prober runs checks. It does not reuse connections.
type prober struct {
	dial           func(ctx context.Context, resolver *net.Resolver, c *record.Check, addr string) (net.Conn, error)
	dialNameServer func(ctx context.Context, network, addr string) (net.Conn, error)
	preferGo       bool           // see net.Resolver
	roots          *x509.CertPool // nil = those of the machine
}

func newProber() *prober {
	// Read the root certificates now, while files can be opened. A process reads them only
	// once.
	_, _ = x509.SystemCertPool()
	return &prober{dial: dialTCP, dialNameServer: new(net.Dialer).DialContext}
}

// probe is one run of a check.
type probe struct {
	*prober
	ctx   context.Context
	check *record.Check
	what  string // the start of the output
	// unresolved is set while the run waits for a name server. When ctx ends, the error of an HTTP
	// client does not show that.
	unresolved atomic.Bool
	// These count what the run has used so far; see conn.go.
	connections, received, memory atomic.Int64
}

// run runs a check once, until ctx ends at the latest.
func (p *prober) run(ctx context.Context, c *record.Check) result {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &probe{prober: p, check: c}
	r.ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { r.unresolved.Store(true) },
		DNSDone:  func(d httptrace.DNSDoneInfo) { r.unresolved.Store(d.Err != nil && isLocalFailure(d.Err)) },
	})
	switch c.Kind {
	case record.Check_HTTP:
		return r.runHTTP()
	case record.Check_TCP:
		return r.runTCP()
	case record.Check_GRPC:
		return r.runGRPC()
	case record.Check_SCRIPT:
		return r.runScript()
	}
	return critical(fmt.Sprintf("nodes do not run checks of kind %d", c.Kind))
}

// transport returns the transport of a run. It dials with the context of the run, because the one
// that net/http passes lets a dial and a TLS handshake outlive their request.
func (r *probe) transport(protocols ...string) *http.Transport {
	return &http.Transport{
		Proxy: nil, // the check tests the service, not this node's proxy
		DialContext: func(_ context.Context, _, addr string) (net.Conn, error) {
			return r.open(addr, false)
		},
		DialTLSContext: func(_ context.Context, _, addr string) (net.Conn, error) {
			return r.open(addr, true, protocols...)
		},
		DisableKeepAlives:      true,
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxHeaderBytes,
	}
}

// checkRedirect follows a redirect only to the same host and port. The scheme implies a port.
// The query is sent as it is, so it has the same rule as that of a check.
func checkRedirect(req *http.Request, via []*http.Request) error {
	first := via[0].URL
	sameOrigin := req.URL.Host == first.Host && req.URL.Scheme == first.Scheme
	if len(via) > maxRedirects || !sameOrigin || !command.OneWord(req.URL.RawQuery) {
		return http.ErrUseLastResponse
	}
	return nil
}

func critical(output string) result {
	return result{status: record.Status_CRITICAL, output: command.CutOutput(output)}
}

// failed returns the result of a run that ended with an error.
func (r *probe) failed(err error) result {
	output := r.what + ": " + r.cause(err)
	if r.unresolved.Load() || isLocalFailure(err) {
		return result{status: unknown, output: command.CutOutput(notChecked + output)}
	}
	if strings.HasSuffix(r.check.Notes, record.LoopbackReplaced) {
		output += ". " + record.LoopbackReplaced
	}
	res := critical(output)
	res.noResponse = !errors.Is(err, syscall.ECONNREFUSED)
	return res
}

// cause describes an error without the request, which may have secrets. Errors of HTTP and TLS
// quote the target's data, so a confined check shows only those of the network.
func (r *probe) cause(err error) string {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	network, ofNetwork := errors.AsType[*net.OpError](err)
	_, ofCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case r.ctx.Err() != nil, errors.Is(err, context.DeadlineExceeded):
		return "no response within the check's timeout"
	case errors.Is(err, outbound.ErrTooMuch):
		return fmt.Sprintf("the target sends more than %d KiB in a TLS handshake or %d KiB in all",
			outbound.MaxHandshake>>10, maxReceived>>10)
	case !r.check.Confined:
		return err.Error()
	case ofNetwork:
		return network.Error()
	case ofCertificate:
		return "the certificate is not valid for this check"
	}
	return "the response is not valid"
}

// responded returns the result of a response. A confined check does not show the target's text.
func (r *probe) responded(status record.Status, summary, text string) result {
	output := r.what + ": " + strings.TrimSpace(summary)
	text = strings.TrimSpace(text)
	if text != "" && !r.check.Confined {
		output += ": " + text
	}
	return result{status: status, output: command.CutOutput(output)}
}

// newRequest returns a request with the headers of the check. The headers and the body may be
// secret, so no output contains them.
func (r *probe) newRequest(method, target string, body []byte) (*http.Request, error) {
	req, err := http.NewRequestWithContext(r.ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "konsul-check")
	for _, h := range r.check.Headers {
		req.Header[http.CanonicalHeaderKey(h.Name)] = h.Values
	}
	// The node sends the request for a client. With this header, its own API does not take the
	// request for one from a user of its machine.
	req.Header["Via"] = append(slices.Clip(req.Header["Via"]), "1.1 konsul-check")
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	return req, nil
}

func (r *probe) runHTTP() result {
	method := cmp.Or(r.check.Method, http.MethodGet)
	r.what = method + " " + command.ShownTarget(r.check.Target)
	req, err := r.newRequest(method, r.check.Target, []byte(r.check.Body))
	if err != nil {
		return r.failed(err)
	}
	client := &http.Client{Transport: r.transport(), CheckRedirect: checkRedirect}
	if r.check.DisableRedirects {
		client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	resp, err := client.Do(req)
	if err != nil {
		return r.failed(err)
	}
	defer resp.Body.Close()
	var body []byte
	if resp.StatusCode != http.StatusSwitchingProtocols { // the data that follows is not a body
		// The status counts even if reading the body fails.
		body, _ = io.ReadAll(io.LimitReader(resp.Body, command.MaxCheckOutput))
	}
	return r.responded(httpStatus(resp.StatusCode), statusLine(resp), string(body))
}

func statusLine(resp *http.Response) string {
	return fmt.Sprintf("%d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
}

func httpStatus(code int) record.Status {
	switch {
	case code >= 200 && code <= 299:
		return record.Status_PASSING
	case code == http.StatusTooManyRequests:
		return record.Status_WARNING
	}
	return record.Status_CRITICAL
}

func (r *probe) runTCP() result {
	r.what = "connecting to " + r.check.Target
	conn, err := r.open(r.check.Target, r.check.Tls)
	if err != nil {
		return r.failed(err)
	}
	_ = conn.Close()
	return result{status: record.Status_PASSING, output: command.CutOutput("connected to " + r.check.Target)}
}
