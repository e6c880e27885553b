package raftstore_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/store"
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

// Without later writes raft itself would send a follower the commit index after CommitTimeout,
// which is longer here than any read waits.
func TestAFollowerReadsAWriteThatNothingFollows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.CommitTimeout = 5 * time.Minute })
		leader := c.Leader()
		for i := range 20 {
			want := fmt.Sprint("value-", i)
			leader.MustPut("key", want)
			for _, n := range c.Followers() {
				if got := n.MustGet("key"); got != want {
					t.Fatalf("%s reads %q after %q was acknowledged", n.ID, got, want)
				}
			}
		}
		c.CheckEqual()
	})
}

// Watches and stale reads ask for no read index, so they depend on the leader's notice.
func TestFollowersApplyACommitAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.CommitTimeout = 5 * time.Minute })
		leader, followers := c.Leader(), c.Followers()
		setFsync(followers[0], 2*time.Millisecond) // it gets the notice before it has stored the entry
		for burst := 1; burst < 5; burst++ {
			time.Sleep(time.Second)
			var index uint64
			for range burst {
				index = leader.MustPut("key", "value")
			}
			for _, n := range followers {
				require.NoError(t, n.Store.DB().WaitPublished(within(t, 10*time.Millisecond), index), n.ID)
			}
		}
	})
}

// wantStale checks a stale read of the key "k".
func wantStale(t *testing.T, n *raftstoretest.Node, value string, want error) {
	t.Helper()
	got, err := n.Get("k", raftstore.ReadOptions{Consistency: raftstore.Stale})
	require.ErrorIs(t, err, want)
	require.Equal(t, value, got)
}

func TestAJoinerIsReadableWithTheStateAndReadyWithItsVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		leader := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { cfg.MaxAppendEntries = 1 }).Leader()
		for range 20 {
			leader.MustPut("early", "v")
		}
		last := leader.MustPut("k", "v")
		var n *raftstoretest.Node
		cfg := raftstoretest.Config(t, "n2")
		cfg.BindAddr = bubble.Addr(t)
		cfg.BeforeApply(sync.OnceFunc(func() { n.Isolate() }))
		n = raftstoretest.Start(t, cfg)
		(&raftstoretest.Cluster{Nodes: []*raftstoretest.Node{leader, n}}).Delay(10 * time.Millisecond)
		require.NoError(t, n.Store.SetClusterID(raftstoretest.ClusterID))
		require.NoError(t, leader.Store.AddNonvoter(ctx, n.ID, n.Store.Addr()))
		require.NoError(t, n.Store.DB().WaitPublished(ctx, 1))
		wantStale(t, n, "", raftstore.ErrNotReady)
		n.Stop()
		n.Start()
		require.NotZero(t, n.Store.AppliedIndex())
		require.Less(t, n.Store.AppliedIndex(), last)
		wantStale(t, n, "", raftstore.ErrNotReady)

		n.Rejoin()
		testkit.Eventually(t, "the joiner to catch up", n.Store.Readable)
		wantStale(t, n, "v", nil)

		ready := func(wantVoter bool) error {
			_, err := leader.Store.Apply(ctx,
				raftstore.Own("test", &command.MemberSet{Id: n.ID, RaftAddress: n.Store.Addr(), WantVoter: wantVoter}))
			require.NoError(t, err)
			return n.Store.Ready(ctx)
		}
		require.NoError(t, ready(false))
		require.ErrorContains(t, ready(true), "waits for its vote")
		require.NoError(t, leader.Store.Promote(ctx, n.ID))
		testkit.Eventually(t, "the voter to be ready", func() error { return n.Store.Ready(ctx) })
	})
}

func TestStaleReadsAfterACrashWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 2)
		n := c.Leader()
		n.MustPut("early", "v")
		require.NoError(t, n.Store.TakeSnapshot(t.Context()))
		n.MustPut("k", "v")
		time.Sleep(11500 * time.Millisecond)
		term, last := n.Store.Term(), n.MustPut("after the checkpoint", "v")
		crashed := volumeSnapshot(t, n)
		for _, n := range c.Nodes {
			n.Stop()
		}
		n.Config.DataDir = crashed
		n.Start()
		wantStale(t, n, "v", nil)
		gotTerm, gotLast := n.Store.LastLog()
		require.Equal(t, []uint64{term, last}, []uint64{gotTerm, gotLast})

		// A rebuilt engine has only the snapshot, also after another restart.
		n.Stop()
		require.NoError(t, store.Reset(crashed))
		for range 2 {
			n.Start()
			wantStale(t, n, "", raftstore.ErrNotReady)
			n.Stop()
		}
	})
}
