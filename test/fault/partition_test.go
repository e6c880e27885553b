//go:build e2e

package fault

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// cuts are the partitions around the leader l; f and g are the followers.
var cuts = map[string]func(w *harness.Network, l, f, g int){
	"the leader alone":                   func(w *harness.Network, l, _, _ int) { w.Isolate(l) },
	"a follower alone":                   func(w *harness.Network, _, f, _ int) { w.Isolate(f) },
	"the leader hears nobody":            func(w *harness.Network, l, f, g int) { w.Deafen(l, f); w.Deafen(l, g) },
	"nobody hears the leader":            func(w *harness.Network, l, f, g int) { w.Deafen(f, l); w.Deafen(g, l) },
	"one link of the leader":             func(w *harness.Network, l, f, _ int) { w.Deafen(l, f); w.Deafen(f, l) },
	"one link of the leader, one way":    func(w *harness.Network, l, f, _ int) { w.Deafen(f, l) },
	"a follower hears only the follower": func(w *harness.Network, l, f, g int) { w.Deafen(f, l); w.Deafen(g, f) },
}

// roles returns the numbers of the leader and of the others.
func roles(c *harness.Cluster) (l, f, g int) {
	leader := c.Leader()
	for i, n := range c.Nodes {
		if n == leader {
			l = i
		}
	}
	f, g = (l+1)%3, (l+2)%3
	if rand.IntN(2) == 0 {
		f, g = g, f
	}
	return l, f, g
}

// recovers checks that every node accepts writes soon after the network is repaired.
func recovers(t testing.TB, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		begin := time.Now()
		testkit.Eventually(t, n.Name+" to take a write after the partition", func() error {
			ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
			defer cancel()
			_, err := n.Put(ctx, "healed", []byte(n.Name), "")
			return err
		})
		testkit.AtMost(t, "time until "+n.Name+" takes a write", time.Since(begin), 15*time.Second)
	}
}

// While the leader is isolated the others accept writes again within a few seconds, and no
// write is lost.
func TestWritesGoOnBesideAnIsolatedLeader(t *testing.T) {
	harness.Parallel(t)
	isolatedLeaderScenario(t)
}

func BenchmarkWritesGoOnBesideAnIsolatedLeader(b *testing.B) { isolatedLeaderScenario(b) }

func isolatedLeaderScenario(t testing.TB) {
	w := harness.NewNetwork(t, 3)
	c := harness.Start(t, w.Options())
	load := c.StartBatchingWriters("isolated", 12, 128)
	for round := range harness.Size(1, 2, 8) {
		load.Run(t, time.Second)
		l, _, _ := roles(c)
		c.Nodes[l].MarkDown()
		cutAt := time.Now()
		w.Isolate(l)
		isolated := time.Now()
		load.WaitWrite(t, isolated.Add(time.Second))
		testkit.AtMost(t, "time until writes resume", time.Since(isolated), 15*time.Second)
		t.Logf("round %d: longest time without a write %s",
			round+1, load.LongestPause(cutAt, time.Now()).Round(time.Millisecond))
		w.Heal()
		c.Nodes[l].WaitReady(testkit.Timeout)
		recovers(t, c)
	}
	load.Stop()
	load.NoWrongErrors(t)
	c.Verify(t, load.Ledger)
}
