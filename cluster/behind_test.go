package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// withSlowFollower starts a cluster in which one follower receives 64 KiB a second.
func withSlowFollower(t *testing.T) (c *clustertest.Cluster, slow *clustertest.Node) {
	t.Helper()
	c = clustertest.Started(t, clustertest.Options{Store: func(s *raftstore.Config) {
		if slow != nil && s.DataDir == slow.Dir {
			s.Wrap = raftstoretest.Throttle(64 << 10)
		}
	}})
	slow = c.Followers()[0]
	slow.Stop()
	slow.Start()
	c.WaitVoters(3, c.Nodes...)
	return c, slow
}

func TestAVoterThatIsFarBehindDoesNotCount(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c, slow := withSlowFollower(t)
		leader := c.Leader()
		for range 8 { // few entries, but 12 s on the link
			leader.MustPut("large", strings.Repeat("x", 96<<10))
		}
		time.Sleep(7 * time.Second)
		for _, n := range c.Nodes {
			s := n.Manager.Status(t.Context())
			require.Zero(t, s.FailureTolerance)
			require.ErrorContains(t, cluster.CheckVoters(s.Peers), slow.ID()+" is far behind")
		}
		err := leader.Manager.Leave(t.Context(), leader.ID())
		require.ErrorIs(t, err, cluster.ErrWouldLoseQuorum)
		require.ErrorContains(t, err, "wait until "+slow.ID()+" has caught up")
		testkit.Eventually(t, "the follower to count again", func() error {
			return cluster.CheckVoters(leader.Manager.Peers(t.Context()))
		})
	})
}

// The follower lacks some entries at all times, and receives each of them after it was committed.
func TestAVoterThatKeepsUpWithSteadyWritesCounts(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c, _ := withSlowFollower(t)
		leader := c.Leader()
		for range 70 {
			for range 2 {
				leader.MustPut("steady", strings.Repeat("x", 3<<10))
				time.Sleep(45 * time.Millisecond)
			}
			require.NoError(t, cluster.CheckVoters(leader.Manager.Peers(t.Context())))
		}
	})
}
