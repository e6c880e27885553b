//go:build e2e

// Package cluster runs complete clusters of real processes: `go test -tags e2e ./test/e2e/cluster`
// (-short for the form that CI runs on every change). test/DESIGN.md explains the method.
package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// three starts three nodes.
func three(t testing.TB, env ...string) *harness.Cluster {
	t.Helper()
	return harness.Start(t, harness.Options{Nodes: 3, Env: settings(env...)})
}

// stable starts three nodes for a test that needs no election after the first.
func stable(t testing.TB, env ...string) *harness.Cluster {
	t.Helper()
	return harness.Start(t, harness.Options{Nodes: 3, Env: stableSettings(env...)})
}

// stableSettings is settings with Raft timeouts so long that other tests on the same processors
// cause no election.
func stableSettings(env ...string) map[string]string {
	if harness.Light() {
		env = append(env, "KONSUL_RAFT_HEARTBEAT_TIMEOUT", "3s")
	}
	return settings(env...)
}

// settled starts three nodes and waits until they stop writing by themselves: each announces
// its addresses soon after it has joined.
func settled(t *testing.T) *harness.Cluster {
	t.Helper()
	c := stable(t)
	standStill(t, c)
	return c
}

// standStill waits until the nodes write nothing by themselves.
func standStill(t testing.TB, c *harness.Cluster) {
	t.Helper()
	testkit.Until(t, "all nodes to register", func() bool {
		var checks []any
		a, err := c.Nodes[0].Get(testkit.Context(t), "/v1/health/state/passing")
		return err == nil && a.JSON(&checks) == nil && len(checks) >= len(c.Nodes)
	})
	last, since := uint64(0), time.Now()
	testkit.Eventually(t, "the index to stand still", func() error {
		s, err := c.Nodes[0].Status(testkit.Context(t))
		if err == nil && (s.AppliedIndex != last || time.Since(since) < 2*time.Second) {
			err = fmt.Errorf("applied %d, before %d", s.AppliedIndex, last)
		}
		if s.AppliedIndex != last {
			last, since = s.AppliedIndex, time.Now()
		}
		return err
	})
}

// settings returns a map of the names and values, which are given alternately.
func settings(env ...string) map[string]string {
	m := map[string]string{}
	for i := 0; i+1 < len(env); i += 2 {
		m[env[i]] = env[i+1]
	}
	return m
}

// tryPut writes through node.
func tryPut(n *harness.Node, key, value string) (harness.Written, error) {
	return harness.AcrossElections(func(ctx context.Context) (harness.Written, error) {
		return n.Put(ctx, key, []byte(value), "")
	})
}

// mustPut writes through node and returns the index.
func mustPut(t testing.TB, n *harness.Node, key, value string) uint64 {
	t.Helper()
	w, err := tryPut(n, key, value)
	if err != nil {
		t.Fatalf("%s: put %q: %v", n.Name, key, err)
	}
	return w.ModifyIndex
}

// wantValue reads linearizably through node and compares value and index (0: any).
func wantValue(n *harness.Node, key, value string, index uint64) error {
	e, err := harness.AcrossElections(func(ctx context.Context) (harness.Entry, error) { return n.Read(ctx, key, "") })
	if err != nil {
		return fmt.Errorf("%s: get %q: %w", n.Name, key, err)
	}
	if e.Value != value || (index > 0 && e.ModifyIndex != index) {
		return fmt.Errorf("%s: get %q: %.60q at %d, want %.60q at %d",
			n.Name, key, e.Value, e.ModifyIndex, value, index)
	}
	return nil
}
