package client_test

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
)

// serveHTTPS returns the address of a server that accepts every request.
func serveHTTPS(t *testing.T, files certstest.Files) string {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	require.NoError(t, err)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestAClientFollowsItsAuthorities(t *testing.T) {
	testkit.Long(t)
	old, next := certstest.New(t), certstest.New(t)
	oldNode, nextNode := serveHTTPS(t, old.Node("node")), serveHTTPS(t, next.Node("node"))
	t.Setenv("KONSUL_CACERT", old.File)
	ask := func(address string) func() error {
		cfg, err := client.ConfigFromEnv()
		require.NoError(t, err)
		cfg.Addresses = []string{address}
		cfg.RetryTimeout = -1
		cfg.LookupHost = func(context.Context, string) ([]string, error) { return []string{"127.0.0.1"}, nil }
		c, err := apicall.NewLimited(apicall.Config(cfg), apicall.Limits{
			WrapTransport: func(t *http.Transport) http.RoundTripper {
				t.Proxy = nil // the environment may have one
				return t
			},
		})
		require.NoError(t, err)
		t.Cleanup(c.CloseIdleConnections)
		return func() error {
			return c.Nodes(t.Context())[0].Call(t.Context(), &apicall.Request{Method: http.MethodGet, Path: "/"}, nil)
		}
	}
	wrongName := ask(strings.Replace(nextNode, "127.0.0.1", "other", 1))
	askOld, byIP, byName := ask(oldNode), ask(nextNode), ask(strings.Replace(nextNode, "127.0.0.1", "node", 1))
	require.NoError(t, askOld())
	require.ErrorContains(t, byIP(), "not trusted")

	require.NoError(t, os.Rename(next.File, old.File))
	testkit.Eventually(t, "the new authority for an IP address", byIP)
	testkit.Eventually(t, "the new authority for a name", byName)
	testkit.Until(t, "the end of the old connection", func() bool { return askOld() != nil })
	require.ErrorContains(t, wrongName(), "not other")
}
