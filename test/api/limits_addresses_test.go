package api_test

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// One address keeps all connections busy, and replaces each one that it loses.
func TestOneAddressYieldsConnectionsToAnother(t *testing.T) {
	t.Parallel()
	for name, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2": true} {
		bubble.Run(t, name, func(t *testing.T) {
			const limit = 8
			s := secure(t, apitest.Config{HTTP: api.Config{MaxConnections: limit}})
			ctx, stop := context.WithCancel(t.Context())
			var hogs sync.WaitGroup
			defer hogs.Wait()
			defer stop()
			var served atomic.Int32
			hog := func() {
				tr := &http.Transport{
					DialContext:       bubble.Network{From: "10.0.0.66"}.DialContext,
					TLSClientConfig:   s.CA.Trust(),
					ForceAttemptHTTP2: http2,
				}
				defer tr.CloseIdleConnections()
				for ctx.Err() == nil {
					got, _ := s.do(&http.Client{Transport: tr}, http.MethodGet, "/health/live", nil)
					if got == http.StatusOK {
						served.Add(1)
					}
					time.Sleep(900 * time.Millisecond) // not long enough to count as stalled
				}
			}
			for range limit + 6 { // more than the extra connections, too
				hogs.Go(hog)
				time.Sleep(time.Millisecond)
			}
			require.GreaterOrEqual(t, int(served.Load()), limit, "one address may use all free connections")

			s.want(s.HTTP1, http.MethodGet, "/health/ready", "")
			s.want(s.HTTP1, http.MethodPut, "/kv/a", "x")
			s.want(s.HTTP2, http.MethodPut, "/kv/a", "x")
		})
	}
}

// The new connections of one address do not end the handshake of a distant client.
func TestASlowHandshakeOutlastsTheLargestAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := secure(t, apitest.Config{HTTP: api.Config{MaxConnections: 8}})
		distant, err := bubble.Network{From: "10.0.0.1"}.DialContext(t.Context(), "tcp", s.Addr)
		require.NoError(t, err)
		defer distant.Close()
		for range 30 {
			time.Sleep(50 * time.Millisecond)
			apitest.RawTo(t, s.Addr, "")
		}
		trust := s.CA.Trust()
		trust.ServerName = "127.0.0.1"
		conn := tls.Client(distant, trust)
		_, err = io.WriteString(conn, "GET /health/ready HTTP/1.1\r\nHost: localhost\r\n\r\n")
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, readStatus(conn))
	})
}
