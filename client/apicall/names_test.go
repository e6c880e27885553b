package apicall_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/apicall"
)

func TestTheCertificateMustHaveTheName(t *testing.T) {
	// Its certificate has example.com and 127.0.0.1.
	node := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer node.Close()
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AddCert(node.Certificate())
	lookup := func(context.Context, string) ([]string, error) { return []string{"127.0.0.1"}, nil }
	ready := func(name string) error {
		c, err := apicall.NewLimited(apicall.Config{
			Addresses:  []string{strings.Replace(node.URL, "127.0.0.1", name, 1)},
			TLS:        trust,
			LookupHost: lookup,
		}, apicall.Limits{
			WrapTransport: func(t *http.Transport) http.RoundTripper {
				t.Proxy = nil
				return t
			}})
		require.NoError(t, err)
		defer c.CloseIdleConnections()
		return c.Nodes(t.Context())[0].Call(t.Context(), &apicall.Request{
			Method:  http.MethodGet,
			Path:    "/",
			NoRetry: true,
		}, nil)
	}
	require.NoError(t, ready("example.com"))
	require.ErrorAs(t, ready("other.test"), new(x509.HostnameError))
	trust.ServerName = "example.com"
	require.NoError(t, ready("other.test"))
}
