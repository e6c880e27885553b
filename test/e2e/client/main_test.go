//go:build e2e

// Package client_test runs the Go client and the load generator against real processes.
package client_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// startCluster starts three real nodes and returns a client of all of them.
func startCluster(t testing.TB, env map[string]string) (*harness.Cluster, *client.Client) {
	t.Helper()
	cluster := harness.Start(t, harness.Options{Nodes: 3, Env: env})
	return cluster, newClient(t, client.Config{
		Addresses:       strings.Split(cluster.Addresses(), ","),
		AutoIdempotency: true,
	})
}

// newClient returns a client whose retries outlast an election on a busy machine.
func newClient(t testing.TB, cfg client.Config) *client.Client {
	t.Helper()
	cfg.RetryTimeout = testkit.Timeout
	c, err := client.New(cfg)
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func TestRealCluster(t *testing.T) {
	t.Parallel()
	// A busy machine must not cause an election, which fails writes without idempotency keys.
	cluster, c := startCluster(t, map[string]string{
		"KONSUL_RAFT_HEARTBEAT_TIMEOUT": "2s",
	})
	t.Run("odd keys and values survive every path", func(t *testing.T) { oddKeys(testkit.Context(t), t, c) })
	t.Run("conditions", func(t *testing.T) { conditions(testkit.Context(t), t, c) })
	t.Run("blocking reads", func(t *testing.T) { blockingRead(testkit.Context(t), t, c) })
	t.Run("cluster", func(t *testing.T) { clusterCalls(testkit.Context(t), t, c, cluster) })
	t.Run("services", func(t *testing.T) { services(testkit.Context(t), t, c) })
	t.Run("checks of nodes", func(t *testing.T) { nodeChecks(testkit.Context(t), t, c) })
	t.Run("sessions and locks", func(t *testing.T) { sessionsAndLocks(testkit.Context(t), t, c) })
	t.Run("a lock on a key in use", func(t *testing.T) { lockKeepsTheRest(testkit.Context(t), t, c) })
	t.Run("a counter with 20 workers", func(t *testing.T) { counter(testkit.Context(t), t, cluster) })
	t.Run("repeated additions", func(t *testing.T) { repeatedAdditions(testkit.Context(t), t, c) })
	t.Run("guards", func(t *testing.T) { guards(testkit.Context(t), t, c, cluster.Leader()) })
	t.Run("planned restarts", func(t *testing.T) {
		plannedRestarts(testkit.Context(t), t, c, cluster)
	})
}
