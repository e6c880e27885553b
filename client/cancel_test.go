package client_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The cause of a context is often the error of another call: errgroup cancels with the first error,
// and Lock.Context with the failed renewal. A cancelled call names that cause, but does not match
// it. Otherwise a write that was sent could count as not applied, and a key as missing.
func TestACancelledCallDoesNotMatchTheCauseOfItsContext(t *testing.T) {
	hang := func(_ http.ResponseWriter, r *http.Request, _ int) { <-r.Context().Done() }
	hangInBody := func(w http.ResponseWriter, r *http.Request, _ int) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}
	put := func(ctx context.Context, c *client.Client) error {
		_, err := c.Put(ctx, "k", nil)
		return err
	}
	get := func(ctx context.Context, c *client.Client) error {
		_, err := c.Get(ctx, "k")
		return err
	}
	download := func(ctx context.Context, c *client.Client) error {
		return c.Backups().Download(ctx, io.Discard, client.BackupOptions{})
	}
	upload := func(ctx context.Context, c *client.Client) error {
		_, err := c.Backups().RestoreFrom(ctx, strings.NewReader("backup"), client.RestoreOptions{})
		return err
	}
	for name, tc := range map[string]struct {
		respond respondFunc
		call    func(context.Context, *client.Client) error
		calls   int
		outcome error // nil for a read
	}{
		"a write before its response":    {hang, put, 1, client.ErrOutcomeUnknown},
		"a write within its response":    {hangInBody, put, 1, client.ErrOutcomeUnknown},
		"a write between its attempts":   {failure(503, "no_leader"), put, 1, client.ErrNotApplied},
		"writes in a batch":              {hang, put, 10, client.ErrOutcomeUnknown},
		"a read":                         {hang, get, 1, nil},
		"a download within its response": {hangInBody, download, 1, nil},
		"an upload before its response":  {hang, upload, 1, client.ErrOutcomeUnknown},
		"an upload within its response":  {hangInBody, upload, 1, client.ErrOutcomeUnknown},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := newClient(t, client.Config{Addresses: []string{newDouble(t, tc.respond).URL}})
			ctx, cancel := context.WithCancelCause(t.Context())
			results := make(chan error, tc.calls)
			for range tc.calls {
				go func() { results <- tc.call(ctx, c) }()
			}
			synctest.Sleep(200 * time.Millisecond) // the batch is sent meanwhile
			others := errors.Join(client.ErrNotApplied, client.ErrOutcomeUnknown, client.ErrNotFound,
				x509.UnknownAuthorityError{})
			cancel(fmt.Errorf("another call failed: %w", others))

			for range tc.calls {
				err := <-results
				assert.ErrorIs(t, err, context.Canceled)
				assert.ErrorContains(t, err, "another call failed")
				for _, kind := range []error{client.ErrNotApplied, client.ErrOutcomeUnknown, client.ErrNotFound} {
					assert.Equal(t, errors.Is(tc.outcome, kind), errors.Is(err, kind),
						"whether %q matches %q", err, kind)
				}
			}
		})
	}
}

// A call that begins after the loss of a lock says why it has failed.
func TestACallUnderALostLockNamesTheLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeLock(t)
		work := mustLock(t, f, client.LockOptions{TTL: time.Hour}).Context(t.Context())
		f.change(func() { f.end(f.holder) })
		<-work.Done()

		_, err := to(t, newDouble(t, says(200, putOK))).Put(work, "k", nil)
		assert.ErrorIs(t, err, client.ErrNotApplied)
		assert.ErrorContains(t, err, "context canceled: lock lost")
	})
}

// A program that cancels its work when the disk is full still gets the writer's error from the
// download.
func TestACancelledDownloadKeepsTheErrorOfItsWriter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		errDiskFull := errors.New("disk full")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, w := io.Pipe()
		go func() {
			synctest.Wait() // the download waits in Write
			cancel()
			r.CloseWithError(errDiskFull)
		}()

		err := to(t, newDouble(t, says(200, "backup"))).Backups().Download(ctx, w, client.BackupOptions{})
		assert.ErrorIs(t, err, errDiskFull)
	})
}
