package raftstore_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// The log of a node that restarts is counted from its files, because a start applies little of it.
func TestSnapshotsFollowTheBytesOfTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1, tiny).Nodes[0]
		putMegabytes := func(count int) {
			for i := range 4 * count {
				n.MustPut(fmt.Sprint("big", i), strings.Repeat("v", 256<<10))
			}
			time.Sleep(time.Second)
		}
		putMegabytes(12)
		require.NoError(t, n.Store.TakeSnapshot(t.Context()))
		before := n.Store.SnapshotIndex()
		for i := range 200 { // four times the threshold
			n.MustPut("small", fmt.Sprint(i))
		}
		putMegabytes(8)
		require.Equal(t, before, n.Store.SnapshotIndex(), "the log is smaller than the state")

		// After a start, the size of the state includes the garbage, so it is 20 MiB.
		require.NoError(t, restart(t, n, func(string) {}))
		putMegabytes(16)
		require.Greater(t, n.Store.SnapshotIndex(), before)
	})
}

func TestANewMemberGetsASnapshotInsteadOfALongLog(t *testing.T) {
	for name, c := range map[string]struct {
		megabytes int
		replayed  bool
	}{"long": {megabytes: 20}, "short": {megabytes: 4, replayed: true}} {
		bubble.Run(t, name, func(t *testing.T) {
			alone := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 2 })
			raftstoretest.Init(t, alone, raftstoretest.ClusterID)
			leader := alone.Leader()
			for i := range 4 * c.megabytes {
				leader.MustPut(fmt.Sprint("big", i), strings.Repeat("v", 256<<10))
			}
			last := leader.MustPut("last", "v")
			joiner := raftstoretest.Start(t, raftstoretest.Config(t, "new"))
			require.NoError(t, joiner.Store.SetClusterID(raftstoretest.ClusterID))
			require.NoError(t, leader.Store.AddNonvoter(t.Context(), joiner.ID, joiner.Store.Addr()))
			testkit.Eventually(t, "the new member to catch up", joiner.Store.Readable)
			require.Equal(t, "v", joiner.MustGet("last"))
			require.Equal(t, c.replayed, joiner.Store.SnapshotIndex() < last)
		})
	}
}

// behindASnapshot returns a cluster with a stopped follower that needs the leader's snapshot.
// attempts returns how often a leader has read its snapshot for a follower.
func behindASnapshot(t *testing.T) (c *raftstoretest.Cluster, follower *raftstoretest.Node, attempts func() int) {
	t.Helper()
	log := new(testkit.Log)
	c = raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
		cfg.TrailingLogs = 2
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Trace})
	})
	follower = c.Followers()[0]
	follower.Stop()
	for i := range 20 {
		c.Leader().MustPut(fmt.Sprint("k", i), "v")
	}
	require.NoError(t, c.Leader().Store.TakeSnapshot(t.Context()))
	return c, follower, func() int { return len(log.Lines("opening snapshot")) }
}

func TestASnapshotIsNotReadForAFollowerThatCannotTakeIt(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c, follower, attempts := behindASnapshot(t)
		leader := c.Leader()
		require.NoError(t, leader.Store.InsertSnapshot([]byte("which every follower refuses")))
		follower.Start()
		testkit.Until(t, "a failed snapshot", func() bool { return attempts() > 0 })
		unchangedForMinutes := func(why string) {
			time.Sleep(20 * time.Second)
			before := attempts()
			time.Sleep(2 * time.Minute)
			require.Equal(t, before, attempts(), why)
		}

		follower.Stop()
		unchangedForMinutes("the follower is down")
		before := attempts()
		follower.Start()
		time.Sleep(15 * time.Second)
		require.Greater(t, attempts(), before, "the follower is back")

		testkit.Until(t, "a question of the leader", func() bool {
			before := attempts()
			for range 100 {
				follower.Store.RefusedForSpace(leader.Store.SnapshotIndex(), math.MaxInt64/2)
				time.Sleep(200 * time.Millisecond)
			}
			return attempts() == before
		})
		unchangedForMinutes("the follower lacks space")
		leader.MustPut("k", "newer")
		require.NoError(t, leader.Store.TakeSnapshot(t.Context()))
		c.CheckEqual()
	})
}

// scans returns how many scans of keys a node has made since its start.
func scans(t *testing.T, n *raftstoretest.Node) (count float64) {
	t.Helper()
	families, err := n.Reg.Gather()
	require.NoError(t, err)
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			isScan := strings.Contains(metric.String(), `"scan"`)
			if family.GetName() == "konsul_persistence_operations_total" && isScan {
				count += metric.GetCounter().GetValue()
			}
		}
	}
	return count
}

// After a restore or a leader's snapshot, a start replays the log from that snapshot.
func TestAStartAfterASnapshotCountsNoKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, follower, _ := behindASnapshot(t)
		leader := c.Leader()
		follower.Start()
		scansOfAStart := func(n *raftstoretest.Node, keys int) float64 {
			c.CheckEqual()
			n.Stop()
			n.Start()
			time.Sleep(5 * time.Second) // for the replay
			require.EqualValues(t, keys, n.Store.DB().Counts().Keys)
			return scans(t, n)
		}
		leader.MustPut("after the snapshot", "v")
		var other *raftstoretest.Node
		for _, n := range c.Followers() {
			if n != follower {
				other = n
			}
		}
		usual := scansOfAStart(other, 21) // for example, of the tokens and the registry
		require.Equal(t, usual, scansOfAStart(follower, 21), "a new member")

		restore(t, leader, raftstoretest.Save(t, leader, 0))
		require.Equal(t, usual, scansOfAStart(follower, 21), "right after a restore")
		leader.MustPut("after the restore", "v")
		require.Equal(t, usual, scansOfAStart(follower, 22), "after a restore and a write")
	})
}

// A follower counts the keys when it has applied the entries before the deletion.
func TestADeletionSucceedsIfItsKeysCannotBeCountedInTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var slow atomic.Pointer[string]
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			id := cfg.NodeID
			cfg.BeforeApply(func() {
				if name := slow.Load(); name != nil && *name == id {
					time.Sleep(20 * time.Second)
				}
			})
		})
		follower := c.Followers()[0]
		deleteThrough := func(n *raftstoretest.Node) *command.OpResult {
			c.Leader().MustPut("a/1", "v")
			txn := &command.Txn{Then: []*command.Op{fsmtest.DeletePrefix("a/")}}
			res, err := n.Store.Apply(t.Context(), raftstore.Own("test", txn))
			require.NoError(t, err)
			return res.Results[0]
		}
		counted := deleteThrough(follower)
		require.EqualValues(t, 1, counted.Deleted)
		require.False(t, counted.Uncounted)

		slow.Store(&follower.ID)
		begin := time.Now()
		require.True(t, deleteThrough(follower).Uncounted)
		require.Less(t, time.Since(begin), 6*time.Second, "a client waits for 10 s")
		slow.Store(nil)
		require.Empty(t, raftstoretest.Contents(t, c.Leader()))
		time.Sleep(time.Minute)
	})
}

// The cluster refuses writes until the fast-forward has written the whole state.
func TestARestoreWaitsLongerForALargeState(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Nodes[0]
		for i := range 120 {
			n.MustPut(fmt.Sprint("big", i), strings.Repeat("v", 256<<10))
		}
		n.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
			time.Sleep(85 * time.Second) // a minute, and almost a second for each MiB
			return install(state)
		})
		src, err := raftstoretest.Chain(t, raftstoretest.Save(t, n, 0)).Source(t.Context(), nil)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err = n.Store.Restore(ctx, src, raftstore.RestoreOptions{By: acl.Unrestricted("test")})
		require.NoError(t, err)
	})
}
