package raftstore_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// comparisonRound is enough time for a comparison of a small state.
const comparisonRound = 20 * time.Second

// corruptState sets a key on one node only, at the cluster's newest index.
func corruptState(t *testing.T, c *raftstoretest.Cluster, n *raftstoretest.Node) {
	t.Helper()
	index := c.Leader().MustPut("primary", "db-A")
	require.NoError(t, n.Store.DB().WaitPublished(t.Context(), index))
	value, err := keys.EncodeRecord(&record.KV{Value: []byte("x"), CreateIndex: index, ModifyIndex: index})
	require.NoError(t, err)
	synctest.Wait() // the state machine has ended its own Update
	u := n.Store.DB().NewUpdate(index)
	u.At(index).Set(keys.KVKey([]byte("only on "+n.ID)), value)
	_, err = u.Commit(index)
	require.NoError(t, err)
	c.Leader().MustPut("later", "x")
	n.MayDiverge = true
}

// raftGauge returns the value of the metric konsul_raft_NAME.
func raftGauge(t *testing.T, n *raftstoretest.Node, name string) int64 {
	t.Helper()
	families, err := n.Reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == "konsul_raft_"+name {
			return int64(f.GetMetric()[0].GetGauge().GetValue())
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

// requireDiverged checks that n serves nothing and keeps its data while the others go on.
func requireDiverged(t *testing.T, c *raftstoretest.Cluster, n *raftstoretest.Node) {
	t.Helper()
	require.ErrorContains(t, n.Store.Diverged(), "konsul cluster reset --data-dir "+n.Config.DataDir)
	require.EqualValues(t, 1, raftGauge(t, n, "diverged"))
	_, read := n.Get("primary", raftstore.ReadOptions{})
	_, stale := n.Get("primary", raftstore.ReadOptions{Consistency: raftstore.Stale})
	_, write := n.Put("primary", "x")
	_, _, backup := n.Store.Backups().Backup(t.Context(), io.Discard, raftstore.BackupOptions{Stale: true})
	_, watch := n.Store.FSM().Subscribe(fsm.Filter{Services: true}, n.Store.AppliedIndex())
	for i, err := range []error{read, stale, write, backup, watch} {
		require.ErrorIs(t, err, raftstore.ErrDiverged, "request %d", i)
	}
	last, leader := n.Store.Raft().LastIndex(), c.Leader(n)
	leader.MustPut("afterwards", "x")
	require.Error(t, leader.Store.Transfer(t.Context(), n.ID))
	require.NotEqual(t, "leader", n.Store.State())
	require.Equal(t, last, n.Store.Raft().LastIndex())
	require.NoError(t, leader.Store.Degraded())
}

// The leader differs while one of three is down. No node stops until the third one is back.
func TestAMajorityDecidesWhichStateHasDiverged(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		odd, third := c.Leader(), c.Followers()[0]
		third.Stop()
		corruptState(t, c, odd)
		watch, err := odd.Store.FSM().Subscribe(fsm.Filter{Services: true}, odd.Store.AppliedIndex())
		require.NoError(t, err)
		defer watch.Close()
		requireUndecided(t, c)

		third.Start()
		_, _, err = watch.Next(testkit.Context(t))
		require.ErrorIs(t, err, raftstore.ErrDiverged)
		time.Sleep(5 * time.Second)
		requireDiverged(t, c, odd)
		odd.Stop()
		odd.Start()
		requireDiverged(t, c, odd)
	})
}

func requireUndecided(t *testing.T, c *raftstoretest.Cluster) {
	t.Helper()
	time.Sleep(comparisonRound)
	for _, n := range c.Up() {
		require.ErrorContains(t, n.Store.Degraded(), "no majority")
		require.EqualValues(t, 1, raftGauge(t, n, "data_mismatch"))
		require.Equal(t, "db-A", n.MustGet("primary"))
	}
}

func TestNoNodeStopsIfAllStatesDiffer(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		time.Sleep(3 * time.Second) // the first round is over
		for _, n := range c.Followers() {
			corruptState(t, c, n)
		}
		requireUndecided(t, c)
	})
}

// digestScans returns the number of digests that n has computed.
func digestScans(t *testing.T, n *raftstoretest.Node) (scans uint64) {
	t.Helper()
	families, err := n.Reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if labels := m.GetLabel(); len(labels) > 0 && labels[0].GetValue() == "digest" {
				scans += m.GetHistogram().GetSampleCount()
			}
		}
	}
	return scans
}

// An idle cluster scans once and writes nothing. A non-voter takes part, and can diverge.
func TestComparisonWithANonVoter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		leader, n := c.Leader(), raftstoretest.Start(t, raftstoretest.Config(t, "n2"))
		require.NoError(t, n.Store.SetClusterID(raftstoretest.ClusterID))
		require.NoError(t, leader.Store.AddNonvoter(t.Context(), n.ID, n.Store.Addr()))
		last := leader.Store.Raft().LastIndex()
		time.Sleep(2 * comparisonRound)
		for _, n := range []*raftstoretest.Node{leader, n} {
			require.EqualValues(t, 1, digestScans(t, n))
			require.InDelta(t, time.Now().Unix(), raftGauge(t, n, "comparison_last_success_timestamp_seconds"), 2)
			require.Equal(t, last, n.Store.Raft().LastIndex())
		}
		corruptState(t, c, n)
		time.Sleep(comparisonRound)
		requireDiverged(t, c, n)
	})
}

// volumeSnapshot copies a data directory. The copy of a running node is that of a killed one.
func volumeSnapshot(t *testing.T, n *raftstoretest.Node) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "volume")
	synctest.Wait() // no file is being written or renamed
	require.NoError(t, os.CopyFS(dir, os.DirFS(n.Config.DataDir)))
	return dir
}

// rolledBack returns a cluster whose first two nodes have lost a write and acknowledged another
// one. The third node was killed with the lost write, which has a term that is higher by ahead.
func rolledBack(t *testing.T, ahead, writes int) *raftstoretest.Cluster {
	t.Helper()
	c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
		cfg.Badger.MemTableSize = 8 << 20
		if i > 0 { // the first node wins each election, so the terms are known
			cfg.Heartbeat, cfg.Election = 2*time.Second, 2*time.Second
		}
	})
	first, second, odd := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	stop := func() {
		for _, n := range []*raftstoretest.Node{odd, second, first} {
			n.Isolate() // no transfer of leadership
			n.Stop()
			n.Rejoin()
		}
	}
	start := func(terms int, nodes ...*raftstoretest.Node) {
		for _, n := range nodes {
			n.Start()
		}
		for i := range terms {
			c.MoveTo(c.Nodes[(i+1)%2])
		}
	}
	raftstoretest.Init(t, c, raftstoretest.ClusterID)
	c.CheckEqual()
	stop()
	old1, old2 := volumeSnapshot(t, first), volumeSnapshot(t, second)
	start(ahead, c.Nodes...)
	for range 5 {
		c.Leader().MustPut("primary", "db-A")
	}
	c.CheckEqual()
	term, killed := odd.Store.Term(), volumeSnapshot(t, odd)
	stop()
	first.Config.DataDir, second.Config.DataDir, odd.Config.DataDir = old1, old2, killed
	start(-ahead, first, second)
	for range writes {
		c.Leader().MustPut("primary", "db-B")
	}
	require.Equal(t, ahead, int(term)-int(first.Store.Term()))
	return c
}

func TestRolledBackVolumes(t *testing.T) {
	for _, tc := range []struct {
		name          string
		ahead, writes int
		long          bool
	}{
		{"same term, shorter log", 0, 10, false},
		{"same term, longer log", 0, 1, true},
		{"lower term", -1, 10, true},
		{"higher term, wins the election", 2, 10, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if tc.long {
				testkit.Long(t)
			}
			bubble.Test(t, func(t *testing.T) {
				c := rolledBack(t, tc.ahead, tc.writes)
				odd := c.Nodes[2]
				c.Nodes[0].Store.CampaignLate() // the third node campaigns first
				odd.MayDiverge = true
				odd.Config.Heartbeat, odd.Config.Election = 500*time.Millisecond, 500*time.Millisecond
				odd.Start()
				testkit.Until(t, "the divergence", func() bool {
					got, err := odd.Get("primary", raftstore.ReadOptions{})
					require.Error(t, err, "read %q", got)
					return odd.Store.Diverged() != nil
				})
				requireDiverged(t, c, odd)
				require.Equal(t, "db-B", c.Nodes[1].MustGet("primary"))

				// A recovery makes the lost write readable, also after a removal.
				require.NoError(t, odd.Store.MarkRemoved())
				for _, n := range c.Nodes {
					n.Stop()
				}
				_, err := offline.Recover(t.Context(), odd.Config, "", "", func(offline.Recovery) error { return nil })
				require.NoError(t, err)
				odd.Start()
				require.Equal(t, "db-A", odd.MustGet("primary"))
			})
		})
	}
}
