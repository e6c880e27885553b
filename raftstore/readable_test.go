package raftstore_test

import (
	"sync"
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
