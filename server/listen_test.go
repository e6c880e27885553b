package server

import (
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// Connections can use half of the file descriptors, because the engine needs the others. Beyond
// that the longest idle ones are closed, and health checks and other clients are still served.
func TestConnectionsAreBounded(t *testing.T) {
	testkit.Long(t)
	var was syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was))
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was) // if the start fails
	few := was
	few.Cur = 600
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &few))
	n := start(t, quickElection, "--data-dir="+t.TempDir())
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was))
	addr := strings.TrimPrefix(n.url, "http://")
	for range 400 {
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
	}
	for _, path := range []string{"/health/live", "/health/ready", "/services"} {
		resp, err := http.DefaultClient.Get(n.url + path)
		require.NoError(t, err, path)
		_ = resp.Body.Close()
		require.Equal(t, http.StatusOK, resp.StatusCode, path)
	}
	_, value, _ := strings.Cut(n.body("/metrics"), "\nkonsul_http_connections ")
	var open int
	_, err := fmt.Sscan(value, &open)
	require.NoError(t, err)
	require.LessOrEqual(t, open, 300+22, "half of the files, and a few more for health checks")
}

func TestDNS(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir(), "--dns-addr=127.0.0.1:0", "--dns-domain=example", "--datacenter=east")
	defer n.stop()
	found := regexp.MustCompile(`konsul.dns: serving: addr=(\S+)`).FindStringSubmatch(n.output.String())
	require.NotNil(t, found, n.output)
	req, err := http.NewRequest(http.MethodPut, n.url+"/services/web",
		strings.NewReader(`{"address":"10.0.0.1","port":80}`))
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode)
	for _, protocol := range []string{"udp", "tcp"} {
		testkit.Until(t, "a response over "+protocol, func() bool {
			got, _, err := (&dns.Client{Net: protocol}).Exchange(new(dns.Msg).SetQuestion("web.service.east.example.",
				dns.TypeA), found[1])
			return err == nil && len(got.Answer) == 1 && got.Answer[0].(*dns.A).A.String() == "10.0.0.1"
		})
	}
}
