package hostapi_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/consul/hostapi"
)

func TestResponsesCanBeBounded(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}"+strings.Repeat(" ", 69998))
	}))
	defer s.Close()
	access := func(limits apicall.Limits) error {
		c, err := hostapi.New(apicall.Config{Addresses: []string{s.URL}, RetryTimeout: -1}, limits)
		require.NoError(t, err)
		defer c.CloseIdleConnections()
		_, err = c.ExchangeDNS(t.Context(), []byte("query"), 0)
		require.Error(t, err, "no DNS message is so long")
		_, err = c.Access(t.Context())
		return err
	}
	require.NoError(t, access(apicall.Limits{MaxResponseSize: 70000}))
	require.ErrorContains(t, access(apicall.Limits{MaxResponseSize: 69999}), "more than 69999 bytes")
	shortHeaders := func(tr *http.Transport) http.RoundTripper {
		tr.MaxResponseHeaderBytes = 20
		return tr
	}
	require.ErrorContains(t, access(apicall.Limits{WrapTransport: shortHeaders}), "headers exceeded")
}
