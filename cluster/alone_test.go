package cluster_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

const expectsMember = "expects a member at its Raft address"

// grown returns a cluster whose first node began alone and has no join addresses.
func grown(t *testing.T, size int, o clustertest.Options) (*clustertest.Cluster, *clustertest.Node) {
	t.Helper()
	o.Nodes = 1
	c := clustertest.New(t, o)
	first := c.Nodes[0]
	first.Join = nil
	first.Start()
	first.MustPut("price", "10")
	for range size - 1 {
		n := c.Add(0)
		n.Join = []string{first.API}
		n.Start()
		if n.Store.BindsIDs() {
			_, err := first.Manager.Join(testkit.Context(t), cluster.JoinRequest{NodeID: n.ID(), Address: n.Raft})
			require.NoError(t, err)
		}
	}
	c.WaitVoters(size, c.Nodes...)
	return c, first
}

func requireOutOfService(t *testing.T, n *clustertest.Node) {
	t.Helper()
	_, err := n.Put(testkit.Context(t), "order", "17")
	require.ErrorIs(t, err, raftstore.ErrNotReady)
	require.ErrorContains(t, err, expectsMember)
	_, err = n.Value("price")
	require.ErrorContains(t, err, expectsMember)
	require.ErrorContains(t, n.Store.Readable(), expectsMember, "stale reads")
	require.ErrorContains(t, n.Manager.Fault(), expectsMember)
}

func TestAFirstNodeWithoutItsDiskServesNothing(t *testing.T) {
	withTLS := func(t *testing.T) clustertest.Options {
		ca := certstest.New(t)
		return clustertest.Options{
			Store:   func(c *raftstore.Config) { named(nil)(c); c.TLS = ca.Peer(c.NodeID) },
			Cluster: func(c *cluster.Config) { c.TLS = true },
		}
	}
	plain := func(*testing.T) clustertest.Options { return clustertest.Options{} }
	for name, tc := range map[string]struct {
		size    int
		options func(*testing.T) clustertest.Options
	}{"with a leader": {3, plain}, "without a leader": {2, plain}, "with TLS and the old id": {3, withTLS}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, first := grown(t, tc.size, tc.options(t))
				// The write is sent at once, and waits for the node's election. The outages vary,
				// so that the start meets the calls of the others in different phases.
				for _, outage := range []time.Duration{0, 1300, 7700, 20100} {
					first.Stop()
					first.Wipe()
					time.Sleep(outage * time.Millisecond)
					first.Start()
					bubble.Tick()
					requireOutOfService(t, first)
				}

				stopAll(c)
				time.Sleep(time.Hour)
				first.Start()
				requireOutOfService(t, first)
			})
		})
	}
}

func TestAFirstNodeWithoutItsDiskJoinsAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, first := grown(t, 3, clustertest.Options{})
		old := first.ID()
		first.Stop()
		first.Wipe()
		first.Start()
		time.Sleep(10 * time.Second)

		// This member's only join address leads to the unwanted cluster.
		member := c.Nodes[1]
		member.Stop()
		member.Start()
		time.Sleep(10 * time.Second)
		require.NoError(t, member.Manager.Fault())

		first.Stop()
		first.Wipe()
		require.NoError(t, member.Manager.Leave(testkit.Context(t), old))
		first.Join, first.Expect = []string{member.API}, 0
		first.Start()
		c.WaitVoters(3, c.Nodes...)
		price, err := first.Value("price")
		require.NoError(t, err)
		require.Equal(t, "10", price)
	})
}

// lateCallers starts an empty first node, which stores a key, and after delay the other member.
func lateCallers(t *testing.T, delay time.Duration) (first *clustertest.Node) {
	t.Helper()
	c, first := grown(t, 2, clustertest.Options{})
	stopAll(c)
	first.Wipe()
	first.Start()
	first.MustPut("early", "kept")
	time.Sleep(delay)
	c.Nodes[1].Start()
	time.Sleep(10 * time.Second)
	return first
}

func requireInService(t *testing.T, n *clustertest.Node) {
	t.Helper()
	require.NoError(t, n.Manager.Fault())
	n.MustPut("late", "1")
	early, err := n.Value("early")
	require.NoError(t, err)
	require.Equal(t, "kept", early)
}

func TestARecoveryKeepsTheWritesOfAStoppedFirstNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := lateCallers(t, time.Minute)
		requireOutOfService(t, first)

		first.Stop()
		cfg := raftstoretest.Config(t, "")
		cfg.DataDir = first.Dir
		_, err := offline.Recover(t.Context(), cfg, "", "", func(offline.Recovery) error { return nil })
		require.NoError(t, err)
		first.Start()
		time.Sleep(10 * time.Second) // the other cluster still calls
		requireInService(t, first)
	})
}

func TestAnotherClusterDoesNotStopAnEstablishedNode(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) { requireInService(t, lateCallers(t, 5*time.Minute)) })
}

func TestAnotherClusterDoesNotStopAFirstNodeThatHasMembers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, first := grown(t, 2, clustertest.Options{})
		stopAll(c)
		first.Wipe()
		first.Start()
		first.MustPut("early", "kept")
		second := c.Add(0)
		second.Join = []string{first.API}
		second.Start()
		c.WaitVoters(2, first, second)

		c.Nodes[1].Start()
		time.Sleep(10 * time.Second)
		requireInService(t, first)
	})
}
