package raftstore_test

import (
	"errors"
	"strings"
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

// hangDisk blocks the syncs of a node until resume is called, or the test ends.
func hangDisk(t *testing.T, n *raftstoretest.Node) (resume func()) {
	t.Helper()
	resumed := make(chan struct{})
	n.Store.GateSync(func() { <-resumed })
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	return resume
}

// putLater starts a write, and returns a channel for its error.
func putLater(n *raftstoretest.Node, key string) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := n.Put(key, "v")
		result <- err
	}()
	time.Sleep(50 * time.Millisecond)
	return result
}

func TestALeaderWhoseDiskHangsStepsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old, follower := c.Leader(), c.Followers()[0]
		resume := hangDisk(t, old)
		begin := time.Now()
		inFlight := putLater(old, "in flight")
		old.Store.RefusedAtOnce() // a second append blocks Raft's main goroutine
		queued := putLater(old, "queued")
		forwarded := putLater(follower, "forwarded")

		require.ErrorIs(t, <-inFlight, raftstore.ErrOutcomeUnknown)
		require.ErrorIs(t, <-queued, raftstore.ErrNotReady)
		require.NoError(t, <-forwarded)
		_, err := old.Get("forwarded", raftstore.ReadOptions{})
		require.ErrorIs(t, err, raftstore.ErrNotReady)
		require.ErrorContains(t, old.Store.Ready(t.Context()), "has hung")
		require.False(t, old.Store.IsLeader())
		require.Equal(t, "follower", old.Store.State())
		require.Less(t, time.Since(begin), 3*time.Second)

		resume()
		c.CheckEqual()
		require.Empty(t, old.MustGet("queued"), "a refused write was applied")
		c.MoveTo(old)
		writeFor(t, 3*time.Second, old)
		require.Same(t, old, c.Leader())
	})
}

func TestALeaderWhoseEntriesAreLostStepsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old := c.Leader()
		old.LoseLargeMessages(1000)
		large := strings.Repeat("v", 2000)
		begin := time.Now()
		_, err := old.Put("k", large)
		require.ErrorIs(t, err, raftstore.ErrOutcomeUnknown)
		_, err = old.Put("k", large)
		require.ErrorIs(t, err, raftstore.ErrNotReady, "a forwarded write would be lost, too")
		c.Leader(old).MustPut("k", large)
		require.Less(t, time.Since(begin), 2500*time.Millisecond, "the successor has waited for a timeout")
	})
}

// The old leader has the longest log and the only fast disk, so it would win every election.
func TestALeaderThatStepsDownWaitsForASlowElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old, followers := c.Leader(), c.Followers()
		for _, n := range followers {
			setFsync(n, time.Second)
			defer setFsync(n, 0)
		}
		old.LoseLargeMessages(1000)
		_, err := old.Put("k", strings.Repeat("v", 2000))
		require.ErrorIs(t, err, raftstore.ErrOutcomeUnknown)
		testkit.Until(t, "the leader to step down", func() bool { return !old.Store.IsLeader() })
		testkit.Consistently(t, 20*time.Second, func() error {
			if old.Store.State() == "leader" {
				return errors.New("the old leader was elected again")
			}
			return nil
		})
	})
}

// The log is idle here: the next entries wait in the proposal queue.
func TestALeaderThatHangsWhileItApplies(t *testing.T) {
	for name, diskHangs := range map[string]bool{
		"steps down if its disk hangs": true,
		"stays if its disk works":      false,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			var slow atomic.Bool
			c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
				cfg.BeforeApply(func() {
					if i == 0 && slow.Load() {
						slow.Store(false)
						time.Sleep(5 * time.Second)
					}
				})
			})
			old := c.Nodes[0]
			c.MoveTo(old)
			slow.Store(true)
			result := putLater(old, "k")
			if !diskHangs {
				require.NoError(t, <-result)
				return
			}
			hangDisk(t, old)
			require.ErrorIs(t, <-result, raftstore.ErrOutcomeUnknown)
			c.Leader(old).MustPut("k", "w")
		})
	}
}

func TestALeaderStaysIfNoOtherWouldDoBetter(t *testing.T) {
	const delay = 4 * time.Second
	slowDisks := func(nodes ...*raftstoretest.Node) {
		for _, n := range nodes {
			setFsync(n, delay)
		}
	}
	for name, tc := range map[string]struct {
		nodes int
		fault func(c *raftstoretest.Cluster)
	}{
		"a single node":               {1, func(c *raftstoretest.Cluster) { slowDisks(c.Leader()) }},
		"one of two voters":           {2, func(c *raftstoretest.Cluster) { slowDisks(c.Leader()) }},
		"all disks are slow":          {3, func(c *raftstoretest.Cluster) { slowDisks(c.Nodes...) }},
		"only the followers are slow": {3, func(c *raftstoretest.Cluster) { slowDisks(c.Followers()...) }},
		"all disks are slow, and the followers have no entry yet": {3, func(c *raftstoretest.Cluster) {
			slowDisks(c.Nodes...)
			time.AfterFunc(delay, c.Leader().Store.HangAppends())
		}},
		"a follower is down, and the stall is short": {3, func(c *raftstoretest.Cluster) {
			c.Followers()[0].Stop()
			slowDisks(c.Leader())
		}},
		"all links are slow": {3, func(c *raftstoretest.Cluster) {
			for _, n := range c.Nodes {
				n.LimitRate(64 << 10)
			}
		}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, tc.nodes)
			leader := c.Leader()
			term := leader.Store.Term()
			tc.fault(c)
			begin := time.Now()
			leader.MustPut("k", strings.Repeat("v", 256<<10))
			require.GreaterOrEqual(t, time.Since(begin), delay)
			require.Equal(t, term, c.Leader().Store.Term())
			for _, n := range c.Up() {
				setFsync(n, 0)
			}
		})
	}
}

// Each node is slow only while it leads, so every leader finds that the others would do better.
func TestLeadersThatAreAllTooSlowCommitInTheEnd(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		for _, n := range c.Nodes {
			store := n.Store
			store.GateSync(func() {
				if store.State() == "leader" {
					time.Sleep(2500 * time.Millisecond)
				}
			})
		}
		begin := time.Now()
		term := c.Leader().Store.Term()
		// The writes must succeed for longer than a doubled limit lasts without slow commits.
		for failed := begin; time.Since(failed) < 70*time.Second; time.Sleep(500 * time.Millisecond) {
			if _, err := c.Nodes[0].Put("k", "v"); err != nil {
				failed = time.Now()
				require.Less(t, time.Since(begin), 3*time.Minute, "the elections do not end: %v", err)
			}
		}
		require.Greater(t, c.Leader().Store.Term(), term)
	})
}

func TestAFollowerWhoseDiskHangsIsNotReady(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		follower := c.Followers()[0]
		resume := hangDisk(t, follower)
		writeFor(t, 2*time.Second, c.Leader())
		require.ErrorContains(t, follower.Store.Ready(t.Context()), "has hung")
		resume()
		c.CheckEqual()
		require.NoError(t, follower.Store.Ready(t.Context()))
	})
}
