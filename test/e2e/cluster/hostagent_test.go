//go:build e2e

package cluster

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// agentProcess is one run of `konsul host-agent`.
type agentProcess struct {
	*harness.Process
	t       *testing.T
	logFile string
}

func startAgent(t *testing.T, dir string, args ...string) agentProcess {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	p, err := harness.StartProcess(append([]string{harness.Binary(t, harness.Plain), "host-agent"}, args...),
		[]string{"PATH=" + os.Getenv("PATH")}, dir, log)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Kill() })
	return agentProcess{p, t, log}
}

func (p agentProcess) log() string {
	text, _ := os.ReadFile(p.logFile)
	return string(text)
}

func (p agentProcess) logs(want string) {
	p.t.Helper()
	testkit.Eventually(p.t, want, func() error {
		if log := p.log(); !strings.Contains(log, want) {
			return fmt.Errorf("the log is %s", log)
		}
		return nil
	})
}

func (p agentProcess) exits(code int, reason string) {
	p.t.Helper()
	assert.Equal(p.t, code, p.ExitCode(), p.log())
	assert.Contains(p.t, p.log(), reason)
}

// Package hostagent tests the agent's behaviour over time. This test covers its process.
func TestHostAgent(t *testing.T) {
	harness.Parallel(t)
	dir, ca, management := t.TempDir(), certstest.New(t), rand.Text()+rand.Text()
	write := func(name, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	write("management", management)
	cert := ca.Node("localhost")
	server := harness.New(t, harness.Options{Host: func(int) string { return "127.0.0.1" }, Env: settings(
		"KONSUL_NODE_NAME", "server", "KONSUL_TLS_CERT_FILE", cert.Cert, "KONSUL_TLS_KEY_FILE", cert.Key,
		"KONSUL_TLS_CLUSTER_KEY_FILE", harness.ClusterSecret(t),
		"KONSUL_ACL_ENABLED", "true", "KONSUL_ACL_BOOTSTRAP_TOKEN_FILE", filepath.Join(dir, "management"),
	)}).Nodes[0]
	server.Start()
	admin, err := client.New(client.Config{Addresses: []string{server.HTTP}, TLS: ca.Trust(), Token: management})
	require.NoError(t, err)
	t.Cleanup(admin.CloseIdleConnections)
	token := func(name string, rules client.Rules) string {
		testkit.Eventually(t, "a policy", func() error {
			_, err := admin.ACL().SetPolicy(t.Context(), name, "", rules)
			return err
		})
		created, err := admin.ACL().CreateToken(testkit.Context(t), client.TokenSpec{Policies: []string{name}})
		require.NoError(t, err)
		return created.Secret
	}
	services := token("dns", client.Rules{Services: map[string]client.Level{"": "write"}})
	own := token("hosts", client.Rules{Hosts: map[string]client.Level{"": "write"}})
	write("host.token", own)
	// DNS follows the policy dns, although the default token may read none of these services.
	write("default.token", token("other", client.Rules{Services: map[string]client.Level{"other": "write"}}))

	httpAddr, dnsAddr := testkit.Addr(t), testkit.Addr(t)
	common := []string{
		"--servers", server.HTTP, "--cacert", ca.File, "--token-file", "host.token", "--node-name", "app",
	}
	start := func(args ...string) agentProcess {
		if !slices.Contains(args, "--http-addr") {
			args = append([]string{"--http-addr", httpAddr, "--dns-addr", dnsAddr}, args...)
		}
		return startAgent(t, dir, slices.Concat(common, args)...)
	}
	elsewhere := []string{"--http-addr", "127.0.0.1:0", "--dns-addr", ""}
	var refused agentProcess
	if !testing.Short() { // it takes 15 s
		refused = start(append(elsewhere, "--node-name", "server")...)
	}

	write("conf/job.hcl",
		fmt.Sprintf(`service { name = "job" port = 1 token = %q check { args = ["true"] interval = "1s" } }`, services))
	start("--config-dir", "conf").exits(2, "--enable-local-script-checks")
	start("--advertise-addr", "0.0.0.0").exits(2, "--advertise-addr")
	startAgent(t, dir).exits(2, "--servers is missing")

	files := []string{"--config-dir", "conf", "--enable-local-script-checks", "--default-token-file", "default.token"}
	agent := start(files...)
	agent.logs("serving")
	start("--node-name", "other").exits(1, "--http-addr")
	start(elsewhere...).exits(1, "--data-dir")
	resolves := func(name, want string) {
		t.Helper()
		testkit.Eventually(t, name+" in DNS", func() error {
			answer, err := dns.Exchange(new(dns.Msg).SetQuestion(name+".service.consul.", dns.TypeA), dnsAddr)
			if err == nil &&
				(answer.Rcode == dns.RcodeServerFailure || !strings.HasSuffix(fmt.Sprint(answer.Answer), want+"]")) {
				err = fmt.Errorf("the answer is %v", answer)
			}
			return err
		})
	}
	const found, missing = "\t127.0.0.1", "["
	resolves("job", found)

	program := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer program.Close()
	web := fmt.Sprintf(`{"Name":"web","Check":{"HTTP":"http://localhost:%d/","Interval":"1s"}}`,
		program.Listener.Addr().(*net.TCPAddr).Port)
	local := harness.NewClient(httpAddr)
	defer local.CloseIdle()
	assert.Equal(t, 403, statusOf(t, local, "PUT", "/v1/agent/service/register", web))

	write("default.token", services)
	write("conf/db.json", `{"service": {"name": "db"}}`)
	require.NoError(t, syscall.Kill(agent.PID(), syscall.SIGHUP))
	agent.logs("reloaded")
	resolves("db", found)
	write("conf/db.json", "{\"service\": {\n\"prot\": 1}}")
	write("default.token", own)
	require.NoError(t, syscall.Kill(agent.PID(), syscall.SIGHUP))
	agent.logs(`db.json:2: unknown key`)
	assert.Equal(t, 200, statusOf(t, local, "GET", "/v1/agent/service/db", ""))

	assert.Equal(t, 200, statusOf(t, local, "PUT", "/v1/agent/service/register", web))
	require.NoError(t, agent.Kill())
	assert.NotContains(t, agent.log(), services)
	start(files...).exits(2, "db.json:2")
	require.NoError(t, os.Remove(filepath.Join(dir, "conf/db.json")))
	agent = start(files...)
	resolves("web", found)
	resolves("db", missing)
	program.Close()
	resolves("web", missing)

	require.NoError(t, agent.Terminate(testkit.Timeout))
	agent.exits(0, "stopping")
	if !testing.Short() {
		refused.exits(1, "belongs to a server")
	}
}

func TestAHostAgentLeaves(t *testing.T) {
	harness.Parallel(t)
	server := harness.New(t, harness.Options{}).Nodes[0]
	server.Start()
	dir, httpAddr := t.TempDir(), testkit.Addr(t)
	local, remote := harness.NewClient(httpAddr), harness.NewClient(server.HTTP)
	defer local.CloseIdle()
	defer remote.CloseIdle()
	start := func(args ...string) agentProcess {
		agent := startAgent(t, dir,
			append(args, "--servers", server.HTTP, "--node-name", "app", "--http-addr", httpAddr, "--dns-addr=")...)
		agent.logs("serving")
		agent.logs("the host is in the catalog")
		return agent
	}
	hasLease := func() bool { return statusOf(t, remote, "PUT", "/v1/session/create", `{"Node":"app"}`) == 200 }

	require.NoError(t, start().Terminate(testkit.Timeout))
	assert.True(t, hasLease())

	agent := start()
	assert.Equal(t, 200, statusOf(t, local, "PUT", "/v1/agent/leave", ""))
	assert.False(t, hasLease())
	agent.exits(0, "the host has left")

	agent = start("--leave-on-stop")
	assert.True(t, hasLease())
	require.NoError(t, agent.Terminate(testkit.Timeout))
	assert.False(t, hasLease())
	agent.exits(0, "the host has left")
}
