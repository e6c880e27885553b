package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
)

// startHostAgent runs `konsul host-agent`, and returns the addresses of its API.
func startHostAgent(t *testing.T, args ...string) (*testNode, []string) {
	t.Helper()
	n, started := launchProgram(t, nil, append([]string{"host-agent", "--data-dir", t.TempDir()}, args...)...)
	addrs := strings.Split(n.address(started), ",")
	n.url = "http://" + addrs[0]
	return n, addrs
}

// startRecursor starts a DNS server for which every name has the address ip.
func startRecursor(t *testing.T, ip string) string {
	t.Helper()
	started := make(chan struct{})
	s := &dns.Server{Addr: "127.0.0.1:0", Net: "udp", NotifyStartedFunc: func() { close(started) }}
	s.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, req *dns.Msg) {
		resp := new(dns.Msg).SetReply(req)
		address, _ := dns.NewRR(req.Question[0].Name + " A " + ip)
		resp.Answer = []dns.RR{address}
		_ = w.WriteMsg(resp)
	})
	go func() { _ = s.ListenAndServe() }()
	<-started
	t.Cleanup(func() { _ = s.Shutdown() })
	return s.PacketConn.LocalAddr().String()
}

// lookUp returns the code and the records of the answer for a name.
func lookUp(t *testing.T, addr, name string) string {
	t.Helper()
	resp, _, err := (&dns.Client{Timeout: testkit.Timeout}).Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), addr)
	require.NoError(t, err)
	return fmt.Sprint(dns.RcodeToString[resp.Rcode], resp.Answer)
}

// This is the setup of docs/host-agent.md: both use one port, each on its own addresses.
func TestAHostAgentBesideAServer(t *testing.T) {
	t.Parallel()
	_, port, err := net.SplitHostPort(testkit.Addr(t))
	require.NoError(t, err)
	server := start(t, nil, "--host=127.0.85.1", "--port="+port, "--node-name=k1-server", "--dns-domain=Corp.Test",
		"--data-dir="+t.TempDir())
	dir := t.TempDir()
	define := func(text string) { require.NoError(t, os.WriteFile(filepath.Join(dir, "a.hcl"), []byte(text), 0o600)) }
	define(`service { name = "web" } watches = [] recursors = [] ports { https = 8501 }`)
	const missing = "192.0.2.77:0" // a bridge that does not exist yet
	data := t.TempDir()
	dnsAddrs := []string{testkit.Addr(t), testkit.Addr(t)}
	agent, addrs := startHostAgent(t,
		"--servers", server.url, "--node-name", "k1", "--advertise-addr", "192.0.2.1", "--config-dir", dir,
		"--data-dir", data,
		"--http-addr", "127.0.85.2:"+port+",127.0.85.3:"+port, "--http-addr", missing,
		"--dns-addr", strings.Join(dnsAddrs, ","), "--dns-addr", missing, "--without-tokens",
		"--dns-recursors", startRecursor(t, "192.0.2.9"))
	for _, line := range []string{"`consul watch`", "ports.https: use --https-addr", "no interface of this host"} {
		agent.logs(line)
	}
	assert.NotContains(t, agent.stderr.String(), "use --dns-recursors", "the flag is set")
	for _, addr := range dnsAddrs {
		testkit.Until(t, "web in DNS", func() bool {
			return strings.Contains(lookUp(t, addr, "web.service.corp.test."), "192.0.2.1")
		})
	}
	assert.Contains(t, agent.body("/v1/catalog/service/web"), `"Node":"k1"`)

	define(`service { name = "db" } check { name = "far" alias_node = "b" }`)
	code, _, stderr := command(t, nil, "host", "reload", "--http-addr", addrs[1])
	assert.Zero(t, code)
	assert.Contains(t, stderr, `check "far" stays critical`)
	define(`service { prot = 1 }`)
	code, _, stderr = command(t, nil, "host", "reload", "--http-addr", addrs[0])
	assert.Equal(t, exitFailed, code)
	assert.Contains(t, stderr, `a.hcl:1: unknown key "prot"`+"\n")
	assert.Contains(t, agent.body("/v1/agent/services"), `"db"`)

	server.stop()
	assert.Contains(t, lookUp(t, dnsAddrs[0], "example.com."), "192.0.2.9")
	assert.Equal(t, "SERVFAIL[]", lookUp(t, dnsAddrs[0], "db.service.corp.test."))
	saved, err := os.ReadFile(filepath.Join(data, "host.json"))
	require.NoError(t, err)
	assert.Contains(t, strings.ToLower(string(saved)), "corp.test", "the next start may find no server")
	agent.stop()
}

func TestAHostAgentWithHTTPS(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	server := start(t, nil, "--node-name=server", "--data-dir="+t.TempDir())
	ca, next := certstest.New(t), certstest.New(t)
	cert, user := ca.Node("localhost"), ca.User("program", time.Hour)
	agent, addrs := startHostAgent(t, "--servers", server.url, "--node-name", "a", "--dns-addr=",
		"--http-addr", "127.0.0.1:0",
		"--https-addr", "127.0.0.1:0", "--tls-cert-file", cert.Cert, "--tls-key-file", cert.Key,
		"--tls-client-ca-file", ca.File)
	get := func(trusted *certstest.Authority, shown ...certstest.Files) error {
		c := &http.Client{
			Transport: &http.Transport{
				TLSClientConfig:   trusted.Trust(shown...),
				ForceAttemptHTTP2: true,
				DisableKeepAlives: true,
			},
		}
		resp, err := c.Get("https://" + addrs[1] + "/v1/status/leader")
		if err != nil {
			return err
		}
		assert.Equal(t, "HTTP/2.0 200 OK", resp.Proto+" "+resp.Status)
		return resp.Body.Close()
	}
	require.NoError(t, get(ca, user))
	require.Error(t, get(ca))
	assert.Contains(t, agent.body("/v1/agent/metrics"), "konsul_tls_certificate_expiry")

	renewed := next.Node("localhost")
	require.NoError(t, os.Rename(renewed.Cert, cert.Cert))
	_, _, stderr := command(t, nil, "host", "reload", "--http-addr", addrs[0])
	assert.Contains(t, stderr, "was not replaced")
	require.NoError(t, get(ca, user))
	require.NoError(t, os.Rename(renewed.Key, cert.Key))
	code, _, stderr := command(t, nil, "host", "reload", "--http-addr", addrs[0])
	require.Zero(t, code, stderr)
	require.NoError(t, get(next, user))
	agent.stop()
}

func TestHostLeaveCommand(t *testing.T) {
	t.Parallel()
	server := start(t, nil, "--node-name=server", "--data-dir="+t.TempDir())
	agent, _ := startHostAgent(t, "--servers", server.url, "--node-name", "a", "--dns-addr=",
		"--http-addr", "127.0.0.1:0")
	agent.logs("the host is in the catalog")
	code, _, stderr := command(t, nil, "host", "leave", "--http-addr", agent.url+","+server.url)
	assert.Equal(t, exitUsage, code)
	assert.Contains(t, stderr, "the command is for one host agent")
	code, _, stderr = command(t, nil, "host", "leave", "--http-addr", server.url)
	assert.Equal(t, exitUsage, code)
	assert.Contains(t, stderr, "only a host agent has it")

	code, _, stderr = command(t, nil, "host", "leave", "--http-addr", agent.url)
	require.Zero(t, code, stderr)
	assert.Zero(t, agent.wait())
	assert.NotContains(t, server.body("/v1/health/node/a"), "passing")
}

func TestAHostAgentThatCannotWriteLeavesWithSuccess(t *testing.T) {
	t.Parallel()
	server := start(t, nil, "--node-name=server", "--data-dir="+t.TempDir())
	data := t.TempDir()
	agent, _ := startHostAgent(t, "--servers", server.url, "--node-name", "a", "--dns-addr=",
		"--http-addr", "127.0.0.1:0",
		"--data-dir", data, "--leave-on-stop")
	require.NoError(t, os.Rename(data, data+".gone"))
	agent.stop()
	agent.logs("stopping after the leave failed")
}

func TestWrongListenersOfAHostAgent(t *testing.T) {
	for flag, want := range map[string]string{
		"--http-addr=":                   "no address",
		"--dns-addr=127.0.0.1:53,8600":   "HOST:PORT",
		"--https-addr=127.0.0.1:0":       "HTTPS needs",
		"--tls-client-ca-file=ca.pem":    "HTTPS needs",
		"--dns-recursors=dns.example":    "not an IP address",
		"--dns-recursors=127.0.0.1:8600": "is this agent",
	} {
		code, _, stderr := command(t, nil, "host-agent", "--servers="+testkit.Addr(t), flag)
		assert.Equal(t, exitUsage, code, flag)
		assert.Contains(t, stderr, want)
	}
}

func TestARecursorOnThePortOfAnAgentWithAllAddresses(t *testing.T) {
	for recursor, loops := range map[string]bool{"127.0.0.1": true, "127.0.0.1:54": false, "127.0.0.11": false} {
		f := hostFlags{httpAddrs: []string{":0"}}
		f.DNS.Addrs = []string{"0.0.0.0:53"}
		f.DNS.Recursors = []string{recursor}
		assert.Equal(t, loops, f.completeListeners() != nil, recursor)
	}
}

func TestTheAddressOfAHostWhoseResolverIsItsAgent(t *testing.T) {
	var f hostFlags
	f.Servers.Addresses = []string{"konsul.test"}
	f.DNS.Recursors = []string{startRecursor(t, "127.0.0.1")}
	address, err := f.chooseAddress(t.Context(), resolverAt(testkit.Addr(t)))
	require.NoError(t, err)
	assert.Equal(t, "127.0.0.1", address)
}

func TestTheAddressOfAHostWithAServerOnLoopback(t *testing.T) {
	var f hostFlags
	f.Servers.Addresses = []string{"192.0.2.9"}
	want, noRoute := f.chooseAddress(t.Context(), nil)
	f.Servers.Addresses = []string{"127.0.1.1", "192.0.2.9"}
	got, err := f.chooseAddress(t.Context(), nil)
	assert.Equal(t, noRoute, err)
	assert.Equal(t, want, got)
}

func TestAHostAgentFollowsAndReportsItsCertificates(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	old, next := certstest.New(t), certstest.New(t)
	server, _ := startSecure(t, t.TempDir(), next.Node("server"), next.Trust(), "--node-name=server")
	cert, user := old.Node("localhost"), old.User("app", time.Hour)
	agent, _ := startHostAgent(t, "--servers", server.url, "--node-name=app", "--dns-addr=", "--http-addr=127.0.0.1:0",
		"--cacert", old.File, "--client-cert", user.Cert, "--client-key", user.Key,
		"--https-addr=127.0.0.1:0", "--tls-cert-file", cert.Cert, "--tls-key-file", cert.Key,
		"--tls-client-ca-file", certstest.New(t).File)
	agent.logs(`"CN=app" in --client-cert expires`)
	agent.logs("not trusted")

	require.NoError(t, os.Rename(next.File, old.File))
	listed := func() bool { return strings.Contains(agent.body("/v1/catalog/nodes"), `"Node":"app"`) }
	testkit.Until(t, "the host in the catalog", listed)

	require.NoError(t, os.Truncate(old.File, 100))
	require.NoError(t, os.Truncate(user.Key, 100))
	code, _, stderr := command(t, nil, "host", "reload", "--http-addr", agent.url)
	require.Equal(t, exitFailed, code)
	require.Regexp(t, "(?s)reading --cacert failed.*reading --client-cert failed", stderr)
	require.True(t, listed())
	metrics := agent.body("/v1/agent/metrics?format=prometheus")
	for _, use := range []string{"api", "client_ca", "client", "server_ca"} {
		require.Contains(t, metrics, `konsul_tls_certificate_expiry_timestamp_seconds{use="`+use+`"}`)
	}
}
