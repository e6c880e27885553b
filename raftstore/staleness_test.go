package raftstore_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// slowToApply returns three nodes. After hold, the first one applies nothing until the test ends.
func slowToApply(t *testing.T) (c *raftstoretest.Cluster, hold func()) {
	t.Helper()
	var held atomic.Bool
	c = raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
		cfg.BeforeApply(func() {
			if i == 0 && held.Load() {
				<-t.Context().Done()
			}
		})
	})
	return c, func() { held.Store(true) }
}

// wantBehind fails if a node that has lacked a write for at least age reports less, or serves a
// read with a lower bound.
func wantBehind(t *testing.T, n *raftstoretest.Node, age time.Duration) {
	t.Helper()
	if got := n.Store.Staleness(); got >= 0 && got < age {
		t.Errorf("the node has lacked a write for %s, and reports a staleness of %s", age, got)
	}
	v, _, err := n.Store.View(within(t, time.Second), raftstore.ReadOptions{
		Consistency: raftstore.Stale,
		MaxStale:    age / 2,
	})
	if err == nil {
		v.Close()
		t.Errorf("the node has lacked a write for %s, and serves a read with half of that as its bound", age)
	}
}

func TestANewLeaderIsStaleWhileItReplays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, hold := slowToApply(t)
		slow, leader := c.Nodes[0], c.Nodes[1]
		c.MoveTo(leader)
		hold()
		leader.MustPut("k", "new")
		time.Sleep(time.Second)
		require.NoError(t, leader.Store.Transfer(testkit.Context(t), slow.ID))
		testkit.Until(t, "the election", func() bool { return slow.Store.State() == "leader" })
		time.Sleep(200 * time.Millisecond) // its heartbeats are acknowledged
		wantBehind(t, slow, time.Second)
	})
}

func TestALeaderIsStaleWhileOnlyItsFollowersApply(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, hold := slowToApply(t)
		leader := c.Nodes[0]
		c.MoveTo(leader)
		time.Sleep(time.Second)
		hold()
		var write sync.WaitGroup
		t.Cleanup(write.Wait)
		write.Go(func() { leader.Put("k", "new") })
		testkit.Until(t, "a follower to show the write", func() bool { return c.Nodes[1].MustGet("k") == "new" })
		time.Sleep(time.Second)
		require.InDelta(t, time.Second, leader.Store.Staleness(), float64(500*time.Millisecond))
		wantBehind(t, leader, time.Second)
	})
}

// The first message that a follower gets after an outage is one that has waited for it.
func TestAFollowerIsStaleAfterAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, hold := slowToApply(t)
		away, leader := c.Nodes[0], c.Nodes[1]
		c.MoveTo(leader)
		time.Sleep(200 * time.Millisecond)
		away.Stop()
		time.Sleep(200 * time.Millisecond)
		index := leader.MustPut("k", "new")
		time.Sleep(2 * time.Second)
		hold()
		away.Start()
		testkit.Until(t, "the follower to get the write", func() bool { return away.Store.CommitIndex() >= index })
		wantBehind(t, away, 2*time.Second)
	})
}

func TestTheCommitIndexOfAnEarlierTermIsNotFresh(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		n, next := c.Followers()[0], c.Followers()[1]
		old := c.Leader().MustPut("k", "v")
		c.MoveTo(next)
		c.CheckEqual()
		n.Isolate()
		time.Sleep(time.Second)
		n.Store.LeaderReported(old)
		require.GreaterOrEqual(t, n.Store.Staleness(), time.Second)
	})
}

// A former leader has had no message from a leader since it was a follower, which may be days ago.
func TestAFormerLeaderCountsFromItsLastMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		n := c.Followers()[0]
		c.MoveTo(n)
		time.Sleep(10 * time.Second)
		n.Isolate()
		testkit.Until(t, "the leader to step down", func() bool { return !n.Store.IsLeader() })

		const bound = 5 * time.Second
		v, info, err := n.Store.View(t.Context(), raftstore.ReadOptions{Consistency: raftstore.Stale, MaxStale: bound})
		require.NoError(t, err)
		v.Close()
		require.Positive(t, info.Staleness)
		require.LessOrEqual(t, info.Staleness, bound, "the response contradicts the bound of its request")
	})
}
