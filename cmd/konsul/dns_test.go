package main

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestDNS(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir(), "--dns-addr=127.0.0.1:0", "--dns-domain=example", "--datacenter=east")
	defer n.stop()
	found := regexp.MustCompile(`konsul.dns: serving: addr=(\S+)`).FindStringSubmatch(n.stderr.String())
	require.NotNil(t, found, n.stderr)
	req, err := http.NewRequest(http.MethodPut, n.url+"/services/web", strings.NewReader(`{"address":"10.0.0.1","port":80}`))
	require.NoError(t, err)
	resp, err := httpClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode)
	for _, protocol := range []string{"udp", "tcp"} {
		testkit.Until(t, "a response over "+protocol, func() bool {
			got, _, err := (&dns.Client{Net: protocol}).Exchange(new(dns.Msg).SetQuestion("web.service.east.example.", dns.TypeA), found[1])
			return err == nil && len(got.Answer) == 1 && got.Answer[0].(*dns.A).A.String() == "10.0.0.1"
		})
	}
}

// Several nodes on one machine start with the defaults. An address that was configured must be
// free.
func TestDNSAddressInUse(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a := newTestAgent(t, func(string) { cancel() })
	a.cfg.DNS.Addr = "127.0.0.1:" + takenPort(t) // replaces the default; the option is not set
	require.NoError(t, a.run(ctx))
	require.Contains(t, fmt.Sprint(a.p.stderr), "[WARN]  konsul.dns: this node answers no DNS queries")

	n, _ := launch(t, nil, "--data-dir="+t.TempDir(), "--dns-addr=127.0.0.1:"+takenPort(t))
	require.Equal(t, 1, n.wait())
	require.Contains(t, n.stderr.String(), "dns.addr")
	require.Contains(t, n.stderr.String(), "address already in use")
}
