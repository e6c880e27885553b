package loadgen

import (
	"bytes"
	"context"
	"crypto/tls"
	"net/http"
	"sync"
	"time"
)

// sharedTransport speaks only HTTP/2, so that a server without it causes failures.
type sharedTransport struct {
	once      sync.Once
	transport http.Transport
}

func (s *sharedTransport) get(config *tls.Config) *http.Transport {
	s.once.Do(func() {
		s.transport.TLSClientConfig = config.Clone() // the transport changes it
		s.transport.DisableCompression = true        // as in HTTPWorker
		s.transport.Protocols = new(http.Protocols)
		s.transport.Protocols.SetHTTP2(true)
	})
	return &s.transport
}

// http2Worker sends single requests to one member, on connections that all workers share.
type http2Worker struct {
	target  *HTTPTarget
	address string
	timeout time.Duration
}

// Do implements Worker.
func (w http2Worker) Do(ctx context.Context, op *Op) error {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	t := w.target
	r := t.request(op)
	req, err := http.NewRequestWithContext(ctx, r.method, w.address+r.path, bytes.NewReader(r.body))
	if err != nil {
		return err
	}
	if t.Token != "" {
		req.Header.Set("Authorization", "Bearer "+t.Token)
	}
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	resp, err := t.http2.get(t.TLS).RoundTrip(req)
	if err != nil {
		return transportError(err)
	}
	defer resp.Body.Close()
	if resp.ProtoMajor != 2 {
		return &HTTPError{Status: resp.StatusCode, Code: "malformed_answer"}
	}
	result, err := t.read(resp, op)
	if err != nil {
		return transportError(err)
	}
	return result.failure
}

// Close implements Worker. The connections belong to the target.
func (http2Worker) Close() error { return nil }
