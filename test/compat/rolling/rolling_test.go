//go:build e2e

// Package rolling builds the oldest released commit from git. It upgrades a real cluster of that
// commit, and compares the cost of a put with it.
package rolling

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	// released is the commit with format 6.
	released = "20a70b00"
	// idle exceeds the timeout of a write, so that a leader could take the next one for late.
	idle = 12 * time.Second
)

func TestUpgradeUnderWrites(t *testing.T) {
	old := buildReleased(t)
	t.Run("plain, the leader first", func(t *testing.T) {
		t.Parallel()
		upgrade(t, harness.New(t, options()), old, 0)
	})
	t.Run("with tokens, encryption and TLS, the leader last", func(t *testing.T) {
		t.Parallel()
		upgrade(t, secured(t, old), old, 2)
	})
}

// buildReleased returns the program of the released commit.
func buildReleased(t testing.TB) string {
	t.Helper()
	git := func(args ...string) ([]byte, error) {
		// CI runs as root in the checkout of another user.
		args = append([]string{"-c", "safe.directory=" + harness.Root(), "-C", harness.Root()}, args...)
		return exec.CommandContext(t.Context(), "git", args...).CombinedOutput()
	}
	if out, err := git("cat-file", "-e", released+"^{commit}"); err != nil {
		t.Skipf("needs a git checkout with the commit %s; try `git fetch --unshallow`: %v: %s", released, err, out)
	}
	dir := t.TempDir()
	out, err := git("archive", "--output", filepath.Join(dir, "source.tar"), released)
	require.NoError(t, err, "%s", out)
	require.NoError(t, harness.Shell("cd %q && tar -xf source.tar && go build -o konsul ./cmd/konsul", dir))
	return filepath.Join(dir, "konsul")
}

// options keep a busy machine from causing an election, which would fail writes.
func options() harness.Options {
	return harness.Options{Nodes: 3, Env: map[string]string{"KONSUL_RAFT_HEARTBEAT_TIMEOUT": "3s"}}
}

// secured returns a stopped cluster with tokens, encryption and TLS between its nodes.
func secured(t *testing.T, program string) *harness.Cluster {
	t.Helper()
	const token = "the-management-token-of-the-upgrade"
	tokenFile, keyFile := filepath.Join(t.TempDir(), "token"), filepath.Join(t.TempDir(), "encryption.key")
	require.NoError(t, os.WriteFile(tokenFile, []byte(token), 0o600))
	require.NoError(t, harness.Shell("%q keygen %q", program, keyFile))
	o := options()
	o.Env["KONSUL_ACL_ENABLED"], o.Env["KONSUL_ACL_BOOTSTRAP_TOKEN_FILE"] = "true", tokenFile
	o.Env["KONSUL_ENCRYPTION_KEY_FILE"] = keyFile
	o.Env["KONSUL_TLS_CLUSTER_KEY_FILE"] = harness.ClusterSecret(t)
	c := harness.New(t, o)
	for _, n := range c.Nodes {
		n.Token = token
	}
	return c
}

func startWith(c *harness.Cluster, program string) {
	for _, n := range c.Nodes {
		n.SetBinary(program)
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
}

// upgrade starts c with the old program, and replaces it node by node. The leader is number
// leaderAt, counted from 0.
func upgrade(t *testing.T, c *harness.Cluster, old string, leaderAt int) {
	t.Helper()
	startWith(c, old)
	var loads []*harness.Load
	writeThrough := func(nodes ...*harness.Node) *harness.Load {
		some := *c
		some.Nodes = nodes
		load := some.StartWriters(fmt.Sprintf("load%d/", len(loads)), 2*len(nodes), 200)
		loads = append(loads, load)
		return load
	}
	noneFails := func(load *harness.Load, when string) {
		load.Run(t, 0)
		load.Stop()
		require.Empty(t, load.Errors, "writes have failed %s", when)
		c.SameDigest()
	}
	except := func(n *harness.Node) []*harness.Node {
		return slices.DeleteFunc(slices.Clone(c.Nodes), func(other *harness.Node) bool { return other == n })
	}

	noneFails(writeThrough(c.Nodes...), "before the upgrade")
	leader := c.Leader()
	earlier := []largeChange{applyLarge(t, c, leader, "released/", 2)}
	for step, n := range slices.Insert(except(leader), leaderAt, leader) {
		for _, member := range c.Nodes {
			require.EqualValues(t, logformat.First, formatOf(t, member), "while a member is old")
		}
		others, own := writeThrough(except(n)...), writeThrough(n)
		others.Run(t, 0)
		n.Stop()
		n.SetBinary(harness.Binary(t, harness.Plain))
		n.Start()
		n.WaitReady(testkit.Timeout)
		own.Stop()
		noneFails(others, "on other nodes during the restart of "+n.Name)

		harness.Hold(t.Context(), idle)
		noneFails(writeThrough(c.Nodes...), "after a pause, since the upgrade of "+n.Name)
		if step < len(c.Nodes)-1 { // an old member would not know the links between parts
			for i, member := range c.Nodes {
				applyLarge(t, c, member, fmt.Sprintf("mixed/%d/%d/", step, i), 2).undo(t, c.Other(member))
			}
			earlier = append(earlier, applyLarge(t, c, n, fmt.Sprintf("kept/%d/", step), 2))
		}
	}
	for _, n := range c.Nodes {
		testkit.Until(t, "the newest format", func() bool { return formatOf(t, n) == logformat.Newest })
	}
	for i, l := range append(earlier, applyLarge(t, c, leader, "raised/", 1)) {
		l.undo(t, c.Nodes[i%len(c.Nodes)])
	}
	c.SameDigest()
	for _, load := range loads {
		load.NoWrongErrors(t)
		c.Verify(t, load.Ledger)
	}
}

// formatOf returns the format of the log that a node has applied.
func formatOf(t *testing.T, n *harness.Node) uint32 {
	t.Helper()
	response, err := n.Get(testkit.Context(t), "/cluster/status")
	require.NoError(t, err)
	var status struct{ Format uint32 }
	require.NoError(t, response.JSON(&status))
	return status.Format
}
