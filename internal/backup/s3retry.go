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

	"github.com/cenkalti/backoff/v5"
	"github.com/minio/minio-go/v7"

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

	// Each pause varies by a third, so that concurrent downloads do not retry at the same moment.
	firstRetryPause = 75 * time.Millisecond
	maxRetryPause   = 3 * time.Second
)

// retry repeats a request while it fails temporarily, for retryFor after its first failure. It
// returns the last error. backoff.Retry would count from the start of a long upload instead.
func (s *s3Store) retry(ctx context.Context, request func() error) error {
	err := request()
	giveUp := time.Now().Add(s.retryFor)
	pauses := backoff.ExponentialBackOff{
		InitialInterval:     firstRetryPause,
		MaxInterval:         maxRetryPause,
		Multiplier:          2,
		RandomizationFactor: 1.0 / 3,
	}
	for s.isTemporary(err) && time.Now().Before(giveUp) {
		if sleep.For(ctx, pauses.NextBackOff()) != nil {
			break
		}
		err = request()
	}
	return err
}

// isTemporary reports whether the request that returned err may succeed if it is repeated.
func (s *s3Store) isTemporary(err error) bool {
	if err == nil || errors.Is(err, errRepeatedPage) || errors.Is(err, outbound.ErrTooMuch) {
		return false
	}
	response := minio.ToErrorResponse(err)
	switch response.Code {
	case "":
		// The network has failed. If the server has never responded, a wrong endpoint or
		// certificate is more likely, and the operator should see that at once.
		return s.transport.responded.Load()
	case "SlowDown", "RequestTimeout", "InternalError": // these do not always have a status of 5xx
		return true
	}
	status := response.StatusCode
	return status == http.StatusTooManyRequests || (status >= 500 && status != http.StatusNotImplemented)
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
