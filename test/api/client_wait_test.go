package api_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

// nginx marks a node as failed if a request has had no response for a minute.
func TestNoDefaultWaitLastsAMinute(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		member := apitest.StartMember(t, service.Config{})
		proxy := bubble.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			begin := time.Now()
			member.ServeHTTP(w, r)
			assert.Less(t, time.Since(begin), time.Minute, "%s %s", r.Method, r.URL)
		}))
		transport := &http.Transport{DialContext: bubble.Network{}.DialContext}
		c, err := client.New(client.Config{
			Addresses:  []string{proxy.URL},
			HTTPClient: &http.Client{Transport: transport},
		})
		require.NoError(t, err)
		defer c.CloseIdleConnections()
		written, err := c.Put(t.Context(), "k", nil)
		require.NoError(t, err)
		held, err := c.Lock(t.Context(), "lock", client.LockOptions{TTL: time.Hour})
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
		defer cancel()
		go func() {
			_, err := c.Get(ctx, "k", client.Wait(written.ModifyIndex, 0))
			assert.NoError(t, err)
		}()
		_, err = c.Lock(ctx, "lock", client.LockOptions{TTL: time.Hour})
		require.ErrorIs(t, err, client.ErrLockHeld)
		require.NoError(t, held.Unlock(t.Context()))
	})
}
