package cluster_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// longHistory is a cluster in which a node needs about 20 s to copy the history.
type longHistory struct {
	*clustertest.Cluster
	first uint64 // the index of the first write
}

// startLongHistory starts three nodes. Those that start later have a slow link.
func startLongHistory(t *testing.T) *longHistory {
	t.Helper()
	slow := false
	c := clustertest.Started(t, clustertest.Options{Store: func(cfg *raftstore.Config) {
		cfg.TrailingLogs = 1
		if slow {
			cfg.Wrap = raftstoretest.Throttle(1 << 20)
		}
	}})
	slow = true
	return &longHistory{Cluster: c}
}

// write writes the history, and takes it out of the Raft logs.
func (c *longHistory) write() {
	c.first = c.Leader().MustPut("k", "first")
	value := make([]byte, 100<<10)
	for range 100 {
		_, _ = rand.Read(value)
		c.Leader().MustPut("k", string(value))
	}
	for range 10 {
		c.Leader().MustPut("k", "last")
	}
	for _, n := range append(c.Followers(), c.Leader()) {
		c.catchUp(n)
		require.NoError(c.T, n.Store.TakeSnapshot(c.T.Context()))
	}
}

func (c *longHistory) catchUp(n *clustertest.Node) {
	testkit.Eventually(c.T, "the state and the vote", func() error { return n.Store.Ready(c.T.Context()) })
}

// replace gives a node an empty disk, and does not wait for the history.
func (c *longHistory) replace(n *clustertest.Node) {
	id := n.ID()
	n.Stop()
	require.NoError(c.T, c.Leader().Manager.Leave(c.T.Context(), id))
	n.Wipe()
	n.Start()
	c.catchUp(n)
}

func (c *longHistory) isOn(n *clustertest.Node) bool { return n.Store.DB().OldestSince() <= c.first }

func TestANewNodeIsReadyWhenItHasTheHistory(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := startLongHistory(t)
		c.write()
		n := c.Followers()[0]
		c.replace(n)
		n.MustPut("k", "meanwhile")
		require.ErrorIs(t, n.Store.HistoryReady(), raftstore.ErrNotReady)

		n.Stop()
		n.Start()
		c.catchUp(n)
		require.ErrorIs(t, n.Store.HistoryReady(), raftstore.ErrNotReady, "after a restart")
		testkit.Eventually(t, "the copy", n.Store.HistoryReady)
		require.True(t, c.isOn(n))

		n.Stop()
		c.write()
		n.Start()
		c.catchUp(n)
		require.False(t, c.isOn(n))
		require.NoError(t, n.Store.HistoryReady(), "a later gap does not delay it")
	})
}

func TestAStoppedNodeWithTheOnlyHistoryCannotLeave(t *testing.T) {
	testkit.Long(t)
	for name, diskLost := range map[string]bool{"it returns": false, "its disk is lost": true} {
		bubble.Run(t, name, func(t *testing.T) {
			c := startLongHistory(t)
			c.write()
			old, others := c.Leader(), c.Followers()
			id := old.ID()
			for _, n := range others {
				c.replace(n)
			}
			old.Stop()
			others[0].Stop()
			others[0].Start()
			time.Sleep(time.Minute)
			for _, n := range others {
				require.False(t, c.isOn(n))
				require.NoError(t, n.Store.HistoryReady(), "the copy does not advance")
			}
			leave := func() error { return others[0].Manager.Leave(t.Context(), id) }
			require.ErrorContains(t, leave(), "may have the only copy: start it")

			if diskLost {
				old.Wipe()
				old.Join = nil // or its join would remove the member
				old.Expect = 0
			}
			old.Start()
			testkit.Eventually(t, "the removal", leave)
			require.Equal(t, !diskLost, c.isOn(others[0]) || c.isOn(others[1]))
		})
	}
}
