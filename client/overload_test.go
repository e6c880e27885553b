package client_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// tooBusy is the response of a node without a free slot.
func tooBusy(w http.ResponseWriter, _ *http.Request, _ int) {
	w.Header().Set("Retry-After", "1")
	reply(w, 429, `{"error":"busy","code":"overloaded"}`)
}

func TestRetriesAfterOverloadAreNotInStep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		waits := map[time.Duration]bool{}
		for range 10 {
			begin := time.Now()
			_, err := to(t, newDouble(t, script(tooBusy, says(200, putOK)))).Put(t.Context(), "k", nil)
			require.NoError(t, err)
			waits[time.Since(begin)] = true
		}
		require.Greater(t, len(waits), 5)
	})
}

func TestOverloadTimeoutIsOnlyForOverload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		giveUp := func(respond respondFunc, want error) time.Duration {
			c := newClient(t, client.Config{
				Addresses: []string{newDouble(t, respond).URL}, AutoIdempotency: true,
				RetryTimeout: 10 * time.Second, OverloadTimeout: time.Minute,
			})
			begin := time.Now()
			_, err := c.Put(t.Context(), "k", nil)
			require.ErrorIs(t, err, want)
			return time.Since(begin)
		}
		assert.InDelta(t, 58, giveUp(tooBusy, client.ErrOverloaded).Seconds(), 1)
		assert.InDelta(t, 9, giveUp(failure(503, "no_leader"), client.ErrNoLeader).Seconds(), 1)
		assert.InDelta(t, 9, giveUp(script(hangUp, tooBusy), client.ErrOutcomeUnknown).Seconds(), 1)
	})
}

func TestALongWaitEndsWithTheRefusal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, func(w http.ResponseWriter, r *http.Request, n int) {
			time.Sleep(400 * time.Millisecond)
			tooBusy(w, r, n)
		})
		c := newClient(t, client.Config{Addresses: []string{d.URL}, OverloadTimeout: time.Hour})
		for range 30 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, err := c.Put(ctx, "k", nil)
			cancel()
			require.ErrorIs(t, err, client.ErrNotApplied)
		}
	})
}

func TestAnErrorCountsTheKeysThatAnEarlierTokenHasWritten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "token")
		require.NoError(t, os.WriteFile(file, []byte("old"), 0o600))
		expires := func(w http.ResponseWriter, _ *http.Request, _ int) {
			assert.NoError(t, os.WriteFile(file, []byte("newer"), 0o600))
			reply(w, 401, `{"error":"expired","code":"unauthenticated","kv":7}`)
		}
		d := newDouble(t, script(expires, tooBusy))
		c := newClient(t, client.Config{Addresses: []string{d.URL}, TokenFile: file})
		o := client.ApplyOptions{Prefix: "a/", From: client.Point{Index: 1}, Cluster: "c"}
		_, err := c.Changes().Apply(t.Context(), o)
		require.ErrorIs(t, err, client.ErrOverloaded)
		var failed *client.Error
		require.ErrorAs(t, err, &failed)
		require.EqualValues(t, 7, failed.Written)
	})
}

func TestAnErrorCountsTheKeysOfEarlierAttempts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(says(429, `{"error":"busy","code":"overloaded","kv":7}`), tooBusy))
		o := client.ApplyOptions{Prefix: "a/", From: client.Point{Index: 1}, Cluster: "c"}
		_, err := to(t, d).Changes().Apply(t.Context(), o)
		var failed *client.Error
		require.ErrorAs(t, err, &failed)
		require.Greater(t, len(d.requests()), 1)
		require.EqualValues(t, 7, failed.Written)
	})
}

// A restore that waited for another one would erase the writes after that one.
func TestARestoreDoesNotWaitForAnother(t *testing.T) {
	t.Parallel()
	var attempts atomic.Int32
	url := streams(t, func(w http.ResponseWriter, r *http.Request) {
		attempts.Add(1)
		tooBusy(w, r, 0)
	})
	backups := newClient(t, client.Config{Addresses: []string{url}}).Backups()
	_, err := backups.Restore(testkit.Context(t), []string{"a.snap"}, client.RestoreOptions{})
	require.ErrorIs(t, err, client.ErrOverloaded)
	_, err = backups.RestoreFrom(testkit.Context(t), strings.NewReader("backup"), client.RestoreOptions{})
	require.ErrorIs(t, err, client.ErrOverloaded)
	require.EqualValues(t, 2, attempts.Load())
}

func TestAnUploadIsRetriedOnlyWithItsWholeBody(t *testing.T) {
	for name, refusalReads := range map[string]bool{"refused at once": false, "refused after a read": true} {
		t.Run(name, func(t *testing.T) {
			var attempts atomic.Int32
			url := streams(t, func(w http.ResponseWriter, r *http.Request) {
				refuses := attempts.Add(1) <= 2
				if !refuses || refusalReads {
					body, _ := io.ReadAll(r.Body)
					assert.Equal(t, "all of it", string(body))
				}
				if refuses {
					failure(429, "overloaded")(w, r, 0)
					return
				}
				reply(w, 200, `{}`)
			})
			c := newClient(t, client.Config{Addresses: []string{url}})
			_, err := c.Backups().Import(testkit.Context(t), pipeOf("all of it"), client.ImportOptions{})
			if refusalReads {
				require.ErrorIs(t, err, client.ErrOverloaded)
				require.EqualValues(t, 1, attempts.Load())
				return
			}
			require.NoError(t, err)
			require.EqualValues(t, 3, attempts.Load())
		})
	}
}
