package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// writers write through the nodes until stop is called, which returns how many
// writes were acknowledged; each must be there afterwards.
func writers(t *testing.T, nodes []*clustertest.Node) (stop func() []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	var mu sync.Mutex
	var acked []string
	var seq atomic.Int64
	for i := range 4 {
		wg.Go(func() {
			for ctx.Err() == nil {
				nextWrites()
				key := fmt.Sprint("w", seq.Add(1))
				if _, err := nodes[i%len(nodes)].Put(ctx, key, key); err == nil {
					mu.Lock()
					acked = append(acked, key)
					mu.Unlock()
				}
			}
		})
	}
	return func() []string {
		cancel()
		wg.Wait()
		return acked
	}
}

// nextWrites waits for the next instant at which the writers write. A write takes no time in a
// bubble, so only an operation that starts at that instant overlaps with one.
func nextWrites() {
	interval := testkit.Size(10*time.Millisecond, time.Millisecond)
	time.Sleep(time.Until(time.Now().Truncate(interval).Add(interval)))
}

func wantAll(t *testing.T, n *clustertest.Node, keys []string) {
	t.Helper()
	if len(keys) == 0 {
		t.Fatal("nothing was written")
	}
	for _, k := range keys {
		if v, err := n.Value(k); err != nil || v != k {
			t.Fatalf("%s: reading %s: %q, %v", n.ID(), k, v, err)
		}
	}
}

func TestAFourthNodeJoinsUnderWritesAndLeaves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		old := c.Nodes[:3]
		stop := writers(t, old)
		n := c.Add(0)
		nextWrites()
		n.Start()
		c.WaitVoters(4, c.Nodes...)
		id := n.ID()
		nextWrites()
		if err := old[0].Manager.Leave(testkit.Context(t), id); err != nil {
			t.Fatal(err)
		}
		c.WaitVoters(3, old...)
		wantRemoved(t, n)
		wantAll(t, old[1], stop())
	})
}

func wantRemoved(t *testing.T, n *clustertest.Node) {
	t.Helper()
	testkit.Eventually(t, "the node to report that it was removed", func() error {
		if !n.Store.Removed() || n.Manager.Joined() {
			return errors.New("it does not know")
		}
		return nil
	})
	if _, err := n.Value("x"); !errors.Is(err, raftstore.ErrRemoved) {
		t.Errorf("a removed node reads: %v", err)
	}
	if _, err := n.Put(testkit.Context(t), "x", "x"); !errors.Is(err, raftstore.ErrRemoved) {
		t.Errorf("a removed node writes: %v", err)
	}
	if s := n.Manager.Status(testkit.Context(t)); s.State != "removed" {
		t.Errorf("a removed node says it is %s", s.State)
	}
}

func TestTheLeaderLeaves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		leader, rest := c.Leader(), c.Followers()
		rest[0].MustPut("a", "1")
		if err := leader.Manager.Leave(testkit.Context(t), leader.ID()); err != nil {
			t.Fatal(err)
		}
		c.WaitVoters(2, rest...)
		wantRemoved(t, leader)
		rest[1].MustPut("b", "2")
		if err := rest[0].Manager.Leave(testkit.Context(t), "nobody"); !errors.Is(err, cluster.ErrUnknownMember) {
			t.Errorf("removing a non-member: %v", err)
		}
	})
}

// A removed node stays out, also after a restart with the same flags, until its
// data directory is cleared. It was down when it was removed.
func TestARemovedNodeStaysOutUntilCleared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		out := c.Followers()[0]
		id := out.ID()
		out.Stop()
		if err := c.Leader().Manager.Leave(testkit.Context(t), id); err != nil {
			t.Fatal(err)
		}
		rest := append([]*clustertest.Node{c.Leader()}, c.Followers()...)
		c.WaitVoters(2, rest...)
		out.Start()
		wantRemoved(t, out)
		out.Stop()
		out.Start()
		wantRemoved(t, out)
		c.WaitVoters(2, rest...)
		out.Stop()
		out.Wipe()
		out.Start()
		c.WaitVoters(3, c.Nodes...)
	})
}

func TestLeaveSelf(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		out := c.Leader()
		rest := c.Followers()
		if err := out.Manager.LeaveSelf(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		out.Stop()
		c.WaitVoters(2, rest...)
		if err := rest[0].Manager.LeaveSelf(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		rest[0].Stop()
		c.WaitVoters(1, rest[1])
		if err := rest[1].Manager.LeaveSelf(testkit.Context(t)); !errors.Is(err, cluster.ErrLastVoter) {
			t.Fatalf("the last voter leaves: %v", err)
		}
		rest[1].MustPut("a", "still here")
	})
}

func TestLeaveKeepsAMajorityWithDiskSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fullDirs := map[string]bool{}
		c := clustertest.Started(t, clustertest.Options{Store: func(s *raftstore.Config) {
			if fullDirs[s.DataDir] {
				s.MinFreeSpace = 1 << 60
			}
		}})
		leader, full, healthy := c.Leader(), c.Followers()[0], c.Followers()[1]
		fullDirs[full.Dir] = true
		full.Stop()
		full.Start()
		time.Sleep(5 * time.Second) // the node catches up, so only its disk is a reason to refuse
		err := leader.Manager.Leave(testkit.Context(t), healthy.ID())
		require.ErrorIs(t, err, cluster.ErrWouldLoseQuorum)
		require.ErrorContains(t, err, "free disk space on "+full.ID())
		leader.MustPut("k", "v")
		require.NoError(t, leader.Manager.Leave(testkit.Context(t), full.ID()))
	})
}

func TestLeaveThatWouldLoseTheQuorumIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		down, up := c.Followers()[0], c.Followers()[1]
		downID := down.ID()
		down.Stop()
		if err := c.Leader().Manager.Leave(testkit.Context(t), up.ID()); !errors.Is(err, cluster.ErrWouldLoseQuorum) {
			t.Fatalf("removing one of two live voters: %v", err)
		}
		if err := up.Manager.Leave(testkit.Context(t), downID); err != nil {
			t.Fatalf("removing the dead one: %v", err)
		}
		c.WaitVoters(2, c.Leader(), up)
	})
}

func TestTakingAVoteAwayHasTheChecksOfARemoval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		leader, down, up := c.Leader(), c.Followers()[0], c.Followers()[1]
		demote := func(n *clustertest.Node) error {
			req := cluster.JoinRequest{NodeID: n.ID(), Address: n.Raft, APIAddress: n.API, Voter: new(false)}
			_, err := up.Manager.Join(testkit.Context(t), req)
			return err
		}
		down.Stop()
		if err := demote(up); !errors.Is(err, cluster.ErrWouldLoseQuorum) {
			t.Fatalf("demoting one of two live voters: %v", err)
		}
		down.Start()
		c.WaitVoters(3, c.Nodes...)
		if err := demote(leader); err != nil {
			t.Fatalf("demoting the leader: %v", err)
		}
		if id, _, ok := leader.Store.Leader(); !ok || id == leader.ID() {
			t.Errorf("the leader has demoted itself without a transfer; it sees the leader %q", id)
		}
		up.MustPut("k", "v")
	})
}

func TestTransfer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		old, to := c.Leader(), c.Followers()[0]
		got, err := c.Followers()[1].Manager.Transfer(testkit.Context(t), to.ID())
		if err != nil || got != to.ID() {
			t.Fatalf("transfer to %s: %s, %v", to.ID(), got, err)
		}
		c.WaitVoters(3, c.Nodes...)
		if c.Leader() != to {
			t.Fatalf("%s leads", c.Leader().ID())
		}
		if got, err := to.Manager.Transfer(testkit.Context(t), to.ID()); err != nil || got != to.ID() {
			t.Errorf("transfer to the leader: %s, %v", got, err)
		}
		if _, err := old.Manager.Transfer(testkit.Context(t), "nobody"); !errors.Is(err, cluster.ErrUnknownMember) {
			t.Errorf("transfer to a non-member: %v", err)
		}
		if got, err := old.Manager.Transfer(testkit.Context(t), ""); err != nil || got == to.ID() || got == "" {
			t.Errorf("transfer to anyone: %s, %v", got, err)
		}
		if index, err := to.Manager.TakeSnapshot(testkit.Context(t)); err != nil || index == 0 {
			t.Errorf("snapshot: %d, %v", index, err)
		}
	})
}
