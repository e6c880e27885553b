//go:build e2e

package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// Three nodes are replaced one by one, under writes, by a version with one more format (package
// formattest). No acknowledged write is lost, the replicas stay equal while versions are mixed, and
// the format rises after the last node.
func TestRollingUpgrade(t *testing.T) {
	harness.Parallel(t)
	for name, leaderAt := range map[string]int{"the leader first": 0, "the leader last": 2} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			next := harness.Binary(t, harness.Failpoints)
			c := harness.Start(t, harness.Options{Nodes: 3, Env: stableSettings("KONSUL_RAFT_TRAILING_LOGS", "100")})
			fillWithSome(t, c.Nodes[0], func(map[string]string) { snapshotNow(t, c.Nodes[0]) })
			leader := c.Leader()
			order := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == leader })
			order = slices.Insert(order, leaderAt, leader)
			load := c.StartWriters("load/", 6, 200)
			moreWrites := func() {
				load.Run(t, 0)
				c.SameDigest()
			}
			for i, n := range order {
				moreWrites()
				for _, upgraded := range order[:i] {
					require.Equal(t, int(logformat.Newest), formatOf(t, upgraded))
					require.ErrorContains(t, useNextFormat(t, upgraded), "upgrade all members")
				}
				n.Stop()
				n.SetBinary(next)
				n.SetEnv("KONSUL_FAILPOINTS", "format.next=on")
				n.Start()
				n.WaitReady(testkit.Timeout)
			}
			for _, n := range c.Nodes {
				testkit.Until(t, "the next format", func() bool { return formatOf(t, n) == int(logformat.Newest)+1 })
				testkit.Eventually(t, "the new feature", func() error { return useNextFormat(t, n) })
			}
			moreWrites()
			load.Stop()
			load.NoWrongErrors(t)
			c.Verify(t, load.Ledger)

			logs := func(n *harness.Node, text string) {
				testkit.Until(t, "the log line "+text, func() bool { return strings.Contains(n.Log(1<<20), text) })
			}
			late := c.AddNode()
			late.Start()
			logs(late, "the version of the leader, or a later one")
			late.Stop()

			back := order[0]
			back.Stop()
			back.SetBinary(harness.Binary(t, harness.Plain))
			_ = back.TryStart() // the process may end before or after it returns
			logs(back, "install the version that ran here last")
			testkit.Until(t, "the end of the old version", func() bool { return !back.Running() })
			back.SetBinary(next)
			back.Start()
			back.WaitReady(testkit.Timeout)
		})
	}
}

// useNextFormat sends a request that needs the format of package formattest.
func useNextFormat(t *testing.T, n *harness.Node) error {
	t.Helper()
	a, err := n.Do(testkit.Context(t), http.MethodPut, "/v1/event/fire/deploy", nil)
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %s", a.Status, a.Body)
	}
	return err
}

// formatOf returns the format of the log that a node has applied.
func formatOf(t *testing.T, n *harness.Node) int {
	t.Helper()
	a, err := n.Get(testkit.Context(t), "/cluster/status")
	require.NoError(t, err)
	var s struct{ Format int }
	require.NoError(t, a.JSON(&s))
	return s.Format
}
