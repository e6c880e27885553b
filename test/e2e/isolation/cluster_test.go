//go:build e2e

package isolation

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// ownAddress is the address of the server, the agent and the well-behaved services.
const ownAddress = "127.0.0.1"

// cluster is a server that requires tokens, and the agent of the host "app". Each has 1 GiB.
type cluster struct {
	*harness.Cluster
	server, agent process
	admin         *harness.Client
}

// process is a server or a host agent.
type process struct {
	*harness.Node
	connections int // how many its API accepts
}

// startCluster starts a cluster for attacks on target, which is "server" or "agent".
func startCluster(t *testing.T, target string, settings map[string]string) *cluster {
	t.Helper()
	recursor, err := net.ListenPacket("udp", ownAddress+":0") // never responds
	require.NoError(t, err)
	t.Cleanup(func() { _ = recursor.Close() })
	management := rand.Text() + rand.Text()
	env := map[string]string{
		"KONSUL_ACL_ENABLED":              "true",
		"KONSUL_ACL_BOOTSTRAP_TOKEN_FILE": secretFile(t, management),
		"KONSUL_TLS_CLUSTER_KEY_FILE":     harness.ClusterSecret(t),
		"KONSUL_DNS_RECURSORS":            recursor.LocalAddr().String(),
	}
	maps.Copy(env, settings)
	if testing.Short() {
		env["KONSUL_REGISTRY_QUOTA"] = "2MB"
	}

	// The number of files determines the sizes of most pools. Those of the long form give the
	// largest sizes, if the machine allows them.
	var files syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	serverFiles := testkit.Size(1536, int(min(files.Max, 32768)))
	agentFiles := testkit.Size(2048, int(min(files.Max, 16384)))
	if target == "agent" {
		// Twice the files give a server four times the connections of an agent, as by default. With
		// fewer, a flood through the agent can fill a server that pauses. The server then closes
		// connections that the agent shares between all tokens, which is a documented limit.
		serverFiles = int(min(files.Max, uint64(2*agentFiles)))
	}

	c := &cluster{Cluster: harness.Start(t, harness.Options{
		Env:         env,
		Host:        func(int) string { return ownAddress },
		Prefix:      func(int) []string { return withLimits(serverFiles) },
		AgentPrefix: withLimits(agentFiles),
	})}
	c.server = process{c.Nodes[0], serverFiles / 2}
	c.admin = c.server.As(management)
	c.token(t, "dns", `{"services":{"":"read"},"checks":"read"}`) // DNS needs only the policy
	c.agent = process{c.startAgent(t, "app"), agentFiles / 4}
	return c
}

// withLimits returns a command that runs the command after it with 1 GiB and a number of files.
func withLimits(files int) []string {
	return []string{"sh", "-c", fmt.Sprintf(`ulimit -d 1048576 && ulimit -n %d && exec "$@"`, files), "sh"}
}

func secretFile(t *testing.T, secret string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(file, []byte(secret), 0o600))
	return file
}

// token sets a policy, and returns the secret of a new token that has it.
func (c *cluster) token(t *testing.T, policy, rules string) string {
	t.Helper()
	ctx := testkit.Context(t)
	require.NoError(t, call(ctx, c.admin, "PUT", "/acl/policies/"+policy, `{"rules":`+rules+`}`, nil))
	var token struct{ Secret string }
	require.NoError(t, call(ctx, c.admin, "POST", "/acl/tokens", fmt.Sprintf(`{"policies":[%q]}`, policy), &token))
	return token.Secret
}

func (c *cluster) startAgent(t *testing.T, host string) *harness.Node {
	t.Helper()
	token := c.token(t, host, fmt.Sprintf(`{"hosts":{%q:"write"}}`, host))
	return c.StartHostAgent(host, "--token-file", secretFile(t, token))
}

// addFailedHost gives the service an instance on the host "failed", and kills that host's agent.
func (c *cluster) addFailedHost(t *testing.T, s *service) {
	t.Helper()
	ctx := testkit.Context(t)
	agent := c.startAgent(t, "failed")
	instance := fmt.Sprintf(`{"Name":%q,"ID":"orphan"}`, s.name)
	require.NoError(t, call(ctx, agent.As(s.api.Token), "PUT", registerPath, instance, nil))
	require.NoError(t, s.awaitDiscovery(ctx, map[string]bool{"orphan": true}))
	agent.Kill9()
}

func (c *cluster) requireRunning(t *testing.T) {
	t.Helper()
	require.True(t, c.server.Running(), "the server has ended")
	require.True(t, c.agent.Running(), "the agent has ended")
}

const (
	registerPath   = "/v1/agent/service/register"
	deregisterPath = "/v1/agent/service/deregister/"
)

// call sends a request that must succeed, and decodes the response into result unless that is nil.
func call(ctx context.Context, c *harness.Client, method, target, body string, result any) error {
	resp, err := c.Do(ctx, method, target, []byte(body))
	switch {
	case err != nil:
		return err
	case resp.Status >= 300:
		return resp.Err()
	case result == nil:
		return nil
	}
	return resp.JSON(result)
}
