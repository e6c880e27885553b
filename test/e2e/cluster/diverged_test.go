//go:build e2e

package cluster

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// Two of three volumes are rolled back. The third node stops serving, and the steps of
// docs/repair.md#diverged-node repair it and read the write that only it has.
func TestADivergedNodeIsRepaired(t *testing.T) {
	harness.Parallel(t)
	c := withIDs(t)
	n1, odd := c.Nodes[0], c.Nodes[2]
	for _, n := range c.Nodes[:2] {
		n.Stop()
		require.NoError(t, os.CopyFS(n.DataDir+".old", os.DirFS(n.DataDir)))
		n.Start()
		c.WaitReady(testkit.Timeout)
	}
	mustPut(t, n1, "primary", "db-A")
	require.NoError(t, wantValue(odd, "primary", "db-A", 0))
	for _, n := range c.Nodes {
		n.Kill9()
	}
	for _, n := range c.Nodes[:2] {
		require.NoError(t, os.RemoveAll(n.DataDir))
		require.NoError(t, os.Rename(n.DataDir+".old", n.DataDir))
		n.Start()
	}
	n1.WaitReady(testkit.Timeout)
	mustPut(t, n1, "primary", "db-B")
	require.NoError(t, wantValue(c.Nodes[1], "primary", "db-B", 0))

	odd.Start()
	testkit.Until(t, "the divergence", func() bool {
		diverged, err := odd.Metric(t.Context(), "konsul_raft_diverged")
		return err == nil && diverged == 1
	})
	for _, target := range []string{"/health", "/health/ready", "/kv/primary", "/kv/primary?consistency=stale"} {
		response, err := odd.Get(t.Context(), target)
		require.NoError(t, err)
		require.NoError(t, response.Want(http.StatusServiceUnavailable), target)
		require.Contains(t, string(response.Body), "konsul cluster reset", target)
	}
	run := func(args ...string) string {
		out, err := offline(odd, args...)
		require.NoError(t, err, out)
		return out
	}
	testkit.Until(t, "the status names the node", func() bool {
		return strings.Contains(run("cluster", "status", "--http-addr", n1.HTTP), "n3: its data has diverged")
	})

	odd.Stop()
	run("cluster", "reset", "--data-dir", odd.DataDir, "--http-addr", n1.HTTP, "--yes")
	odd.Start()
	c.WaitReady(testkit.Timeout)
	require.NoError(t, wantValue(odd, "primary", "db-B", 0))

	old, err := filepath.Glob(filepath.Join(odd.DataDir, "damaged-*"))
	require.NoError(t, err)
	require.Len(t, old, 1)
	alone := harness.New(t, harness.Options{DataDir: func(int) string { return old[0] }}).Nodes[0]
	run("cluster", "recover", "--data-dir", old[0], "--raft-addr", alone.Raft, "--yes")
	alone.Start()
	alone.WaitReady(testkit.Timeout)
	require.NoError(t, wantValue(alone, "primary", "db-A", 0))
	c.SameDigest()
}
