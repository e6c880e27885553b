//go:build e2e

package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// resumeWithin bounds the time without acknowledged writes after the leader was killed.
const resumeWithin = 3 * time.Second

// The leader is killed with SIGKILL five times in a row under 16 writers on all nodes; then all
// three nodes at once.
func TestLeaderKilledFiveTimesUnderLoad(t *testing.T) {
	harness.Parallel(t)
	killedLeaderScenario(t)
}

func BenchmarkLeaderKilledFiveTimesUnderLoad(b *testing.B) { killedLeaderScenario(b) }

func killedLeaderScenario(t testing.TB) {
	c := three(t)
	load := c.StartBatchingWriters("kill", 16, 256)
	for round := range 5 {
		load.Run(t, testkit.Size(1500*time.Millisecond, 4*time.Second))
		leader := c.Leader()
		killed := time.Now()
		leader.Kill9()
		pause := load.WaitWrite(t, killed)
		t.Logf("round %d: %s killed; writes resumed after %s", round+1, leader.Name, pause.Round(time.Millisecond))
		testkit.AtMost(t, "time until writes resume", pause, resumeWithin)
		leader.Start()
		leader.WaitReady(testkit.Timeout)
	}
	load.Stop()
	load.NoWrongErrors(t)
	c.Verify(t, load.Ledger)
	killAll(t, c)
	c.Verify(t, load.Ledger)
}

// The log shows that no timeout has caused the election, so this test needs no clock.
func TestAKilledLeaderIsReplacedWithoutATimeout(t *testing.T) {
	harness.Parallel(t)
	c := three(t, "KONSUL_RAFT_HEARTBEAT_TIMEOUT", "3s")
	old := c.Leader()
	for _, n := range c.Nodes {
		mustPut(t, n, "k", "before") // so each node knows the leader
	}
	old.Kill9()
	mustPut(t, c.Other(old), "k", "after") // the election has succeeded
	var logs string
	for _, n := range c.Nodes {
		logs += n.Log(1 << 20)
	}
	require.Contains(t, logs, "the leader has exited, starting an election")
}

// killAll kills all nodes at nearly the same time and starts them again.
func killAll(t testing.TB, c *harness.Cluster) {
	t.Helper()
	done := make(chan error, len(c.Nodes))
	for _, n := range c.Nodes {
		go func() { done <- n.TryKill9() }()
	}
	for range c.Nodes {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
}
