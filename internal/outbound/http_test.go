package outbound_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// get fetches a body of 1 MiB with a header of some size, from a server with a certificate.
func get(t *testing.T, ca *certstest.Authority, cert tls.Certificate, header int) error {
	t.Helper()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Padding", strings.Repeat("x", header))
		_, _ = w.Write(make([]byte, 1<<20))
	}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	s.StartTLS()
	defer s.Close()
	c := &http.Client{
		Transport: outbound.Transport(&http.Transport{
			DialContext:     new(net.Dialer).DialContext,
			TLSClientConfig: ca.Trust(),
		}),
	}
	defer c.CloseIdleConnections()
	resp, err := c.Get(s.URL)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = outbound.ReadAll(resp.Body, 1<<20)
	return err
}

func TestTransportBoundsCertificates(t *testing.T) {
	ca := certstest.New(t)
	ca.RequireBounded(ca.Node("node"), func(cert tls.Certificate) error { return get(t, ca, cert, 0) })
}

func TestTransportBoundsHeaders(t *testing.T) {
	ca := certstest.New(t)
	require.ErrorContains(t, get(t, ca, ca.Padded(ca.Node("node"), 0), 32<<10), "headers exceeded")
}

func TestACertificateWithManyNamesPasses(t *testing.T) {
	ca := certstest.New(t)
	var names []string
	for i := range 500 {
		names = append(names, fmt.Sprintf("service-%d.namespace.svc.cluster.local", i))
	}
	pair, err := ca.Server(names, time.Hour)
	require.NoError(t, err)
	require.NoError(t, get(t, ca, ca.Padded(ca.Write("many", pair), 0), 0))
}

func TestHandshakeCost(t *testing.T) {
	ca := certstest.New(t)
	raw := ca.Padded(ca.Node("node"), outbound.MaxHandshake/3).Certificate
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // a sync.Pool keeps its items for one cycle
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	before := heap()
	cert, err := x509.ParseCertificate(raw[len(raw)-1])
	require.NoError(t, err)
	used := heap() - before
	require.Less(t, used, outbound.HandshakeCost*len(cert.Raw))
}
