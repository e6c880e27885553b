package cluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The other two nodes are a majority, so the change is complete before the slow follower has it.
func TestAFollowerShowsTheTransferThatItForwarded(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c, slow := withSlowFollower(t)
		for range 30 { // the response and the first message of the next leader race
			to := otherFollower(c, slow)
			_, err := slow.Manager.Transfer(testkit.Context(t), to.ID())
			require.NoError(t, err)
			leader, _, _ := slow.Store.Leader()
			require.Equal(t, to.ID(), leader, "the leader that the follower shows after its response")
		}
	})
}

func TestAFollowerShowsTheJoinAndTheRemovalThatItForwarded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, slow := withSlowFollower(t)
		const address = "127.0.0.9:8300"
		backlog := strings.Repeat("x", 16<<10) // a quarter of a second on the link

		c.Leader().MustPut("backlog", backlog)
		_, err := slow.Manager.Join(testkit.Context(t), cluster.JoinRequest{NodeID: "new", Address: address})
		require.NoError(t, err)
		require.Contains(t, slow.Manager.Addresses(), address)

		c.Leader().MustPut("backlog", backlog)
		require.NoError(t, slow.Manager.Leave(testkit.Context(t), "new"))
		require.NotContains(t, slow.Manager.Addresses(), address)
	})
}

// otherFollower returns the second follower of a cluster of three nodes.
func otherFollower(c *clustertest.Cluster, first *clustertest.Node) *clustertest.Node {
	return slices.DeleteFunc(c.Followers(), func(n *clustertest.Node) bool { return n == first })[0]
}
