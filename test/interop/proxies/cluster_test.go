// Package proxies runs Konsul's clients through real nginx, HAProxy and Varnish: `.ci/run proxies`.
// It takes their settings from docs/load-balancer.md. It also configures nginx as
// docs/files.md does, which needs root. It needs Debian's nginx, haproxy, varnish, chromium,
// curl, nodejs and python3.
package proxies

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// cluster is real nodes that require tokens.
type cluster struct {
	*harness.Cluster
	secret    string         // of a management token
	addresses []string       // of the nodes
	direct    *client.Client // uses no proxy
}

func startCluster(t *testing.T, nodes int) *cluster {
	t.Helper()
	c := &cluster{secret: strings.TrimSpace(harness.NewSecret())}
	c.Cluster = harness.Start(t, harness.Options{Nodes: nodes, Env: map[string]string{
		"KONSUL_ACL_ENABLED":              "true",
		"KONSUL_ACL_BOOTSTRAP_TOKEN_FILE": writeFile(t, c.secret),
		"KONSUL_TLS_CLUSTER_KEY_FILE":     harness.ClusterSecret(t),
		"KONSUL_HTTP_ALLOWED_HOSTS":       "*.example",
	}})
	for _, n := range c.Nodes {
		n.Token = c.secret
	}
	c.addresses = strings.Split(c.Addresses(), ",")
	c.direct = c.client(t, c.addresses...)
	testkit.Eventually(t, "the first token", func() error {
		_, err := c.direct.ACL().Tokens(t.Context())
		return err
	})
	return c
}

// client returns a Go client that retries for as long as a test may take.
func (c *cluster) client(t *testing.T, addresses ...string) *client.Client {
	t.Helper()
	return newClient(t, client.Config{
		Addresses: addresses, Token: c.secret, AutoIdempotency: true, RetryTimeout: testkit.Timeout,
	})
}

func newClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.New(cfg)
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	return c
}

// environment returns the variables of a program that uses p.
func (c *cluster) environment(p *proxy) []string {
	return []string{
		"PATH=" + os.Getenv("PATH"), "PYTHONDONTWRITEBYTECODE=1", "KONSUL_HTTP_ADDR=" + p.url,
		"KONSUL_TOKEN=" + c.secret,
	}
}

// konsul runs the command line through p, and returns its output. The error has its message.
func (c *cluster) konsul(t *testing.T, p *proxy, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), c.Nodes[0].Binary(), args...)
	cmd.Env = c.environment(p)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("through %s: %w: %s", p.name, err, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// output is the file with the output of a program.
type output string

// start runs a program until the test ends.
func start(t *testing.T, env []string, argv ...string) output {
	t.Helper()
	_, out := startProcess(t, env, argv...)
	return out
}

// startProcess is like start, and also returns the process.
func startProcess(t *testing.T, env []string, argv ...string) (*harness.Process, output) {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	process, err := harness.StartProcess(argv, env, ".", log)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = process.Kill()
		if t.Failed() {
			text, _ := os.ReadFile(log)
			t.Logf("output of %.200q:\n%s", argv, text[max(0, len(text)-1024):])
		}
	})
	return process, output(log)
}

// startParent is like startProcess for a program with child processes. It ends the program with
// SIGTERM, because SIGKILL would leave them behind.
func startParent(t *testing.T, env []string, argv ...string) (*harness.Process, output) {
	t.Helper()
	process, out := startProcess(t, env, argv...)
	t.Cleanup(func() { _ = process.Terminate(testkit.Timeout) }) // it may have ended already
	return process, out
}

// lines returns the complete lines that contain a text.
func (o output) lines(text string) (all []string) {
	content, _ := os.ReadFile(string(o))
	for line := range strings.Lines(string(content)) {
		if strings.HasSuffix(line, "\n") && strings.Contains(line, text) {
			all = append(all, line)
		}
	}
	return all
}

func writeFile(t *testing.T, content string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// token returns the secret of a new token with these rules.
func (c *cluster) token(t *testing.T, rules client.Rules) string {
	t.Helper()
	ctx := testkit.Context(t)
	_, err := c.direct.ACL().SetPolicy(ctx, "program", "", rules)
	require.NoError(t, err)
	token, err := c.direct.ACL().CreateToken(ctx, client.TokenSpec{Policies: []string{"program"}})
	require.NoError(t, err)
	return token.Secret
}
