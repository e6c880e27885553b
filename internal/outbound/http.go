package outbound

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"

	"github.com/neogan74/konsul/internal/bounded"
)

// maxHeader bounds the header of a response, in bytes. The default of net/http is 10 MiB.
const maxHeader = 16 << 10

// Transport bounds the handshakes and the headers of t, also behind a proxy, and turns compression
// off. t must have a DialContext, and must be used only through the result. The caller bounds
// bodies, redirects and time.
func Transport(t *http.Transport) http.RoundTripper {
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return Limit(conn, MaxHandshake), nil
	}
	t.TLSClientConfig = t.TLSClientConfig.Clone()
	if t.TLSClientConfig == nil {
		t.TLSClientConfig = new(tls.Config)
	}
	if t.TLSClientConfig.VerifyPeerCertificate == nil {
		t.TLSClientConfig.VerifyPeerCertificate = CheckUnused
	}
	t.MaxResponseHeaderBytes = maxHeader
	t.DisableCompression = true
	return transport{t}
}

type transport struct{ *http.Transport }

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{GotConn: endHandshake})
	return t.Transport.RoundTrip(req.WithContext(ctx))
}

// endHandshake lifts the limit of a connection that is ready for a request.
func endHandshake(got httptrace.GotConnInfo) {
	switch conn := got.Conn.(type) {
	case *tls.Conn:
		endHandshake(httptrace.GotConnInfo{Conn: conn.NetConn()})
	case *Conn:
		conn.SetLimit(Unlimited)
	}
}

// ReadAll reads r to its end. It returns ErrTooMuch if r has more than limit bytes.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := bounded.ReadAll(r, limit)
	if _, ok := errors.AsType[*bounded.TooLargeError](err); ok {
		return nil, tooMuch(limit)
	}
	return b, err
}
