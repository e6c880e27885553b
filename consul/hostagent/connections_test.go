package hostagent

import (
	"net"
	"net/http"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestConnectionsFromALostAddressAreClosed(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer server.Close()
	assigned := []net.Addr{&net.IPNet{IP: net.IPv4(192, 0, 2, 1)}, &net.IPNet{IP: net.IPv4(127, 0, 0, 1)}}
	w := watchAddress("host.example", Network{Addresses: func() ([]net.Addr, error) { return assigned, nil }},
		hclog.NewNullLogger())
	transport := &http.Transport{DialContext: new(net.Dialer).DialContext}
	w.connections.track(transport)
	conn, err := transport.DialContext(t.Context(), "tcp", server.Addr().String())
	require.NoError(t, err)
	defer conn.Close()

	for _, want := range []error{nil, net.ErrClosed} {
		assigned = assigned[1:]
		_, err = w.next(t.Context())
		require.NoError(t, err)
		_, err = conn.Write([]byte("x"))
		require.ErrorIs(t, err, want)
	}
}
