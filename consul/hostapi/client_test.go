package hostapi_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/consul/hostapi"
)

func TestWithConnectionsOf(t *testing.T) {
	from := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from <- r.RemoteAddr
		_, _ = io.WriteString(w, "{}")
	}))
	defer server.Close()
	first, err := hostapi.New(apicall.Config{Addresses: []string{server.URL}}, apicall.Limits{})
	require.NoError(t, err)
	owner, err := hostapi.New(apicall.Config{}, apicall.Limits{})
	require.NoError(t, err)
	for _, c := range []*hostapi.Client{first, first.WithConnectionsOf(owner)} {
		_, err := c.Access(t.Context())
		require.NoError(t, err)
	}
	one, other := <-from, <-from
	require.NotEqual(t, one, other)
}
