package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/outbound"
)

const (
	// stallTimeout ends a request during which no byte is sent or received.
	stallTimeout = 15 * time.Second
	// minDrainRate, in bytes a second, extends that timeout for an upload. The kernel and proxies
	// accept megabytes at once, and the sender sees no progress while they pass them on.
	minDrainRate = 32 << 10
	// completionTimeout replaces it while the server joins the parts of an upload. Some servers
	// send nothing until they have copied the whole file.
	completionTimeout = 30 * time.Minute
	// tokenTimeout replaces it for the token of an instance's metadata service. By default that
	// response does not reach a container, and the SDK needs the time to ask without a token.
	tokenTimeout = time.Second

	// Jitter shortens these, so that concurrent downloads do not retry at the same moment.
	firstRetryPause = 100 * time.Millisecond
	maxRetryPause   = 4 * time.Second
)

// retry repeats a request while it fails temporarily, for retryFor after its first failure. It
// returns the last error. The SDK would count tries instead.
func (s *s3Store) retry(ctx context.Context, request func() error) error {
	err := s.client.send(ctx, request)
	giveUp := time.Now().Add(s.retryFor)
	pauses := sleep.Backoff{First: firstRetryPause, Limit: maxRetryPause, Jitter: true}
	for s.client.isTemporary(err) && time.Now().Before(giveUp) {
		if sleep.For(ctx, pauses.Next()) != nil {
			break
		}
		err = s.client.send(ctx, request)
	}
	return err
}

// isTemporary reports whether the request that returned err may succeed if it is repeated.
func (c *s3Client) isTemporary(err error) bool {
	if err == nil || errors.Is(err, outbound.ErrTooMuch) {
		return false
	}
	status, ofCredentials := statusOf(err), errors.Is(err, errCredentials)
	switch {
	case ofCredentials && c.last.Load() != nil:
		return true // a refresh has failed, with settings that have worked
	case status < 300:
		// The network has failed. If the server has never responded, a wrong endpoint or
		// certificate is more likely, and the operator should see that at once.
		return !ofCredentials && c.transport.responded.Load()
	case status >= 500:
		return status != http.StatusNotImplemented // the SDK lacks those of proxies, such as 522
	}
	return retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err).Bool()
}

// stallTransport ends requests that make no progress. It sets no limit on their total time, because
// a large file on a slow link is not a failure.
type stallTransport struct {
	next      http.RoundTripper
	responded atomic.Bool // the server has sent at least one response
}

// timeoutOf returns how long a request may show no progress.
func timeoutOf(req *http.Request) time.Duration {
	if req.Method == http.MethodPost && req.URL.Query().Has("uploadId") {
		return completionTimeout
	}
	if req.Method == http.MethodPut && req.URL.Path == "/latest/api/token" {
		return tokenTimeout
	}
	return stallTimeout + time.Duration(req.ContentLength/minDrainRate)*time.Second
}

// RoundTrip implements http.RoundTripper.
func (t *stallTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	dog := &watchdog{timeout: timeoutOf(req), cancel: cancel}
	dog.timer = time.AfterFunc(dog.timeout, func() {
		cancel(fmt.Errorf("the connection made no progress for %v", dog.timeout))
	})
	defer dog.timer.Stop()
	req = req.WithContext(ctx)
	if req.ContentLength > 0 {
		req.Body = requestBody{req.Body, dog}
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
		cancel(nil)
		return nil, err
	}
	t.responded.Store(true)
	resp.Body = responseBody{resp.Body, dog}
	return resp, nil
}

// watchdog cancels a request when its timer fires.
type watchdog struct {
	timer   *time.Timer
	timeout time.Duration
	cancel  context.CancelCauseFunc
}

// requestBody restarts the timer whenever the connection takes more bytes.
type requestBody struct {
	io.ReadCloser
	*watchdog
}

func (b requestBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	return b.ReadCloser.Read(p)
}

// responseBody runs the timer only during a read, so a slow reader does not end the request.
type responseBody struct {
	io.ReadCloser
	*watchdog
}

func (b responseBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	defer b.timer.Stop()
	return b.ReadCloser.Read(p)
}

func (b responseBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
