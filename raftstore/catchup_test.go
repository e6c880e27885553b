package raftstore_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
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

// slowLink needs 5 s for the data of fillRandomly.
const slowLink = 64 << 10

// shortLog makes each snapshot truncate almost all of the log, and a message carry few entries.
func shortLog(_ int, cfg *raftstore.Config) { cfg.TrailingLogs, cfg.MaxAppendEntries = 1, 4 }

// fillRandomly writes 320 KiB that cannot be compressed.
func fillRandomly(n *raftstoretest.Node) {
	value := make([]byte, 8<<10)
	for i := range 40 {
		rand.Read(value)
		n.MustPut(fmt.Sprint(i), string(value))
	}
}

// missWrites stops a follower and writes data. The follower's next start is on a slow link.
func missWrites(c *raftstoretest.Cluster) (leader, slow *raftstoretest.Node) {
	leader, slow = c.Leader(), c.Followers()[0]
	slow.Stop()
	slow.Config.Wrap = raftstoretest.Throttle(slowLink)
	fillRandomly(leader)
	return leader, slow
}

// snapshotsToCatchUp writes to the leader and takes a snapshot each second until slow has caught
// up. It returns the number of snapshots that slow has installed.
func snapshotsToCatchUp(t *testing.T, leader, slow *raftstoretest.Node) int {
	t.Helper()
	installed := map[uint64]bool{}
	for range 20 {
		var last uint64
		for range 3 {
			last = leader.MustPut("steady", "write")
		}
		time.Sleep(time.Second)
		require.NoError(t, leader.Store.TakeSnapshot(t.Context()))
		if index := slow.Store.SnapshotIndex(); index > 0 {
			installed[index] = true
		}
		if slow.Store.AppliedIndex() >= last {
			return len(installed)
		}
	}
	t.Fatalf("the follower has not caught up after %d snapshots", len(installed))
	return 0
}

// retains reports whether the log has more than the trailing entries below the newest snapshot.
func retains(n *raftstoretest.Node) bool {
	return n.Store.FirstLogIndex()+1 < n.Store.SnapshotIndex()
}

// The leader takes several snapshots while one is sent, so it also removes the file of that one.
func TestASlowFollowerCatchesUpWithOneSnapshot(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, shortLog)
		leader, slow := missWrites(c)
		require.NoError(t, leader.Store.TakeSnapshot(t.Context()))
		slow.Start()
		require.Equal(t, 1, snapshotsToCatchUp(t, leader, slow), "snapshots")
		require.False(t, retains(leader))
		c.CheckEqual()
	})
}

func TestASlowFollowerCatchesUpFromTheLog(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		leader, slow := missWrites(raftstoretest.New(t, 3, shortLog))
		slow.Start()
		time.Sleep(time.Second) // until the first message is acknowledged
		require.Zero(t, snapshotsToCatchUp(t, leader, slow), "snapshots")
	})
}

// The leader has received its own snapshot, so its log lacks the last entry of that snapshot.
func TestASlowJoinerCatchesUpWithOneSnapshot(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, shortLog)
		first, leader := c.Leader(), c.Followers()[0]
		leader.Stop()
		fillRandomly(first)
		require.NoError(t, first.Store.TakeSnapshot(t.Context()))
		leader.Start()
		c.CheckEqual()
		c.MoveTo(leader)
		require.Equal(t, leader.Store.SnapshotIndex()+1, leader.Store.FirstLogIndex())

		joiner := raftstoretest.Start(t, raftstoretest.Config(t, "n4"))
		joiner.Stop()
		joiner.Config.Wrap = raftstoretest.Throttle(slowLink)
		joiner.Start()
		require.NoError(t, joiner.Store.SetClusterID(raftstoretest.ClusterID))
		require.NoError(t, leader.Store.AddNonvoter(t.Context(), joiner.ID, joiner.Store.Addr()))
		require.Equal(t, 1, snapshotsToCatchUp(t, leader, joiner), "snapshots")
	})
}

func TestTheLogIsRetainedWithinBounds(t *testing.T) {
	testkit.Long(t)
	for name, end := range map[string]func(t *testing.T, leader, slow *raftstoretest.Node){
		"the follower stops": func(t *testing.T, leader, slow *raftstoretest.Node) {
			slow.Stop()
			time.Sleep(10 * time.Second)
			require.True(t, retains(leader), "the follower may be restarting")
			time.Sleep(52 * time.Second)
		},
		"the disk is full": func(_ *testing.T, leader, _ *raftstoretest.Node) {
			leader.Store.SetDiskShort(true)
			time.Sleep(time.Second)
		},
		"the history is dropped": func(t *testing.T, leader, _ *raftstoretest.Node) {
			_, err := leader.Store.DropHistory(t.Context(), dropOf(""))
			require.NoError(t, err)
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			leader, slow := missWrites(raftstoretest.New(t, 3, shortLog))
			slow.Start()
			time.Sleep(1500 * time.Millisecond)
			require.NoError(t, leader.Store.TakeSnapshot(t.Context()))
			require.True(t, retains(leader))
			end(t, leader, slow)
			require.False(t, retains(leader))
		})
	}
}

// The leader's message for a stopped follower waits, and its commit index becomes old.
func TestAFollowerThatReturnsHasNotKeptUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, shortLog)
		leader, slow := c.Leader(), c.Followers()[0]
		slow.Stop()
		time.Sleep(time.Second)
		fillRandomly(leader)
		slow.Config.Wrap = raftstoretest.Throttle(slowLink)
		slow.Start()
		time.Sleep(2 * time.Second)
		require.False(t, slow.Store.KeptUpWithin(5*time.Second))
	})
}

// Raft keeps the term of its last entry in memory, also when a snapshot has replaced that entry.
func TestASnapshotReplacesTheLastEntryOfADeposedLeader(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		deposed := c.Leader()
		deposed.Isolate()
		for range 10 {
			deposed.Store.Raft().Apply(command.Empty(), 0)
		}
		leader := c.Leader(deposed)
		last := deposed.Store.Raft().LastIndex()
		for leader.MustPut("k", "before") < last {
		}
		require.NoError(t, leader.Store.CutLog(t.Context()))
		require.Equal(t, last, leader.Store.SnapshotIndex())

		after := leader.MustPut("k", "after")
		c.Delay(10 * time.Millisecond) // bounds the number of snapshots if the test fails
		deposed.Rejoin()
		time.Sleep(3 * time.Second)
		require.GreaterOrEqual(t, deposed.Store.AppliedIndex(), after, "it accepts no entry after the snapshot")
	})
}

// A lagging node gets large entries from a leader that has to read them from its disk, and
// then applies them again from its own.
func TestLargeEntriesReachAFollowerAndASecondStart(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.SnapshotThreshold = 1 << 30 })
		away := c.Followers()[0]
		away.Isolate()
		leader := c.Leader(away)
		for i := range 40 {
			leader.MustPut(fmt.Sprint(i), strings.Repeat(fmt.Sprint(i%10), 1+100_000*(i%3)))
		}
		for _, n := range c.Nodes {
			n.Store.ForgetLogCache()
		}
		away.Rejoin()
		c.CheckEqual()
		for _, n := range c.Nodes {
			n.Stop()
			n.Start()
		}
		c.CheckEqual()
		if got := away.MustGet("38"); got != strings.Repeat("8", 200_001) {
			t.Errorf("%d bytes", len(got))
		}
	})
}

// A follower refuses a snapshot whose records no state machine can continue from, keeps its
// state, and accepts the next one.
func TestAFollowerRefusesASnapshotOfNonsense(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		logs := map[string]*testkit.Log{}
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
			j := &testkit.Log{}
			logs[fmt.Sprint("n", i+1)] = j
			cfg.TrailingLogs = 2
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: j, Level: hclog.Info})
		})
		out := c.Followers()[0]
		others := slices.DeleteFunc(c.Up(), func(n *raftstoretest.Node) bool { return n == out })
		lead := c.Leader()
		snapshot := func() {
			t.Helper()
			for _, n := range others {
				n.MustGet("k") // it has applied every write
				if err := n.Store.TakeSnapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, command := range fsmtest.Fixture() {
			p := raftstore.Proposal{Command: command.Message, By: acl.Unrestricted("test"), IdempotencyKey: command.Key}
			if _, err := lead.Store.Apply(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		before := lead.MustPut("k", "before")
		testkit.Eventually(t, "the follower to catch up", func() error {
			if got := out.Store.AppliedIndex(); got < before {
				return fmt.Errorf("applied %d of %d", got, before)
			}
			return nil
		})
		out.Isolate()
		for range 20 {
			lead.MustPut("k", strings.Repeat("v", 200_000))
		}
		snapshot()
		f := fsmtest.ReadFile(t, raftstoretest.Save(t, lead, 0).File)
		for _, forgery := range fsmtest.Forgeries() {
			if forgery.Name == "a session of 2^50 keys" {
				forgery.Do(t, f)
			}
		}
		for _, n := range others {
			if err := n.Store.InsertSnapshot(f.Bytes()); err != nil {
				t.Fatal(err)
			}
		}
		out.Rejoin()
		testkit.Eventually(t, "the refusal", func() error {
			if len(logs[out.ID].Lines("this node keeps its state")) == 0 {
				return fmt.Errorf("%s has refused nothing; it applied %d", out.ID, out.Store.AppliedIndex())
			}
			return nil
		})
		if got := out.Store.AppliedIndex(); got >= lead.Store.SnapshotIndex() {
			t.Errorf("after the refusal %d is applied, the snapshot is of %d", got, lead.Store.SnapshotIndex())
		}
		if _, err := out.Get("k", raftstore.ReadOptions{Consistency: raftstore.Stale}); err != nil {
			t.Errorf("after the refusal the state cannot be read: %v", err)
		}
		last := lead.MustPut("k", "after")
		snapshot()
		testkit.Eventually(t, "the next snapshot", func() error {
			if got := out.Store.AppliedIndex(); got < last {
				return fmt.Errorf("applied %d of %d", got, last)
			}
			return nil
		})
		c.CheckEqual()
	})
}
