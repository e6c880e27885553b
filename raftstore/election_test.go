package raftstore_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestOneElectionReplacesASilentLeader(t *testing.T) {
	for name, tc := range map[string]struct {
		nodes        int
		fsync, limit time.Duration
	}{
		"fast disks":           {3, time.Millisecond, 1250 * time.Millisecond},
		"slow disks":           {3, 300 * time.Millisecond, 4 * time.Second},
		"five very slow disks": {5, time.Second, 11 * time.Second},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, tc.nodes)
			old := c.Leader()
			term := old.Store.Term()
			for _, n := range c.Nodes {
				setFsync(n, tc.fsync)
			}
			for range 3 {
				old.MustPut("k", "v")
			}
			old.Vanish()
			defer old.Appear()
			begin := time.Now()
			next := c.Leader(old)
			next.MustPut("k", "w")
			require.Less(t, time.Since(begin), tc.limit)
			require.Equal(t, term+1, next.Store.Term())
		})
	}
}

// Raising the heartbeat timeout is the whole remedy for longer pauses.
func TestAPauseBelowTheHeartbeatTimeoutCausesNoElection(t *testing.T) {
	for name, tc := range map[string]struct{ heartbeat, pause time.Duration }{
		"the default": {0, 700 * time.Millisecond},
		"raised":      {5 * time.Second, 4 * time.Second},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
				cfg.Heartbeat, cfg.Election = tc.heartbeat, 0
			})
			leader := c.Leader()
			term := leader.Store.Term()
			for range 3 {
				leader.Slow(tc.pause)
				time.Sleep(tc.pause)
				leader.Slow(0)
				time.Sleep(2 * tc.pause)
			}
			requireTerm(t, c, term)
			require.True(t, leader.Store.IsLeader())
		})
	}
}

// requireTerm fails the test unless all running nodes are in term.
func requireTerm(t *testing.T, c *raftstoretest.Cluster, term uint64) {
	t.Helper()
	for _, n := range c.Up() {
		require.Equal(t, term, n.Store.Term(), "the term of %s", n.ID)
	}
}

func TestANodeThatStartsCampaignsBeforeTheHeartbeatTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		n.Stop()
		n.Start()
		begin := time.Now()
		c.Leader()
		require.Less(t, time.Since(begin), n.Config.Heartbeat)
	})
}

// A former leader's request can wait in a connection for seconds.
func TestOnlyTheLeaderCanAskANodeToCampaign(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		term, followers := c.Leader().Store.Term(), c.Followers()
		require.Error(t, followers[0].Store.AskToCampaign(followers[1].Store))
		time.Sleep(time.Second)
		requireTerm(t, c, term)
	})
}

// The candidate's own disk is fast, so only failed terms make its timeout grow.
func TestTheElectionTimeoutGrows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old := c.Leader()
		slow := c.Followers()[0]
		slow.Store.SetDuplicateID(true) // it does not campaign
		setFsync(slow, 700*time.Millisecond)
		old.Isolate()
		next := c.Leader(old)
		next.MustPut("k", "v")
		require.Equal(t, next.Config.Election, next.Store.Raft().ReloadableConfig().ElectionTimeout)
	})
}

func TestRequestsDoNotWaitForASilentLeaderThatIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old, follower := c.Leader(), c.Followers()[0]
		follower.MustPut("k", "v")
		old.Vanish()
		defer old.Appear()
		begin := time.Now()
		write := putLater(follower, "k")
		require.Equal(t, "v", follower.MustGet("k"))
		require.ErrorIs(t, <-write, raftstore.ErrOutcomeUnknown)
		require.Less(t, time.Since(begin), 1400*time.Millisecond)
	})
}

// Writes must pause until the next leader has stored its term and its vote, or it lacks an entry.
func TestATransferOnSlowDisksTakesOneElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old, next := c.Leader(), c.Followers()[1]
		term := old.Store.Term()
		for _, n := range c.Nodes {
			setFsync(n, 1100*time.Millisecond)
		}
		writeFor(t, 4*time.Second, old)
		require.NoError(t, old.Store.Transfer(t.Context(), next.ID))
		require.Same(t, next, c.Leader())
		require.Equal(t, term+1, next.Store.Term())
	})
}

// Appends failed on all nodes at once for a moment (a quota, shared storage). The disks work
// again, but no node may campaign, and without a leader none appends.
func TestALeaderIsElectedAfterAppendsFailedEverywhere(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		for _, n := range c.Nodes { // a leader whose append fails steps down
			n.Store.SetFailing()
		}
		c.Leader().Isolate()
		time.Sleep(3 * time.Second)
		for _, n := range c.Nodes {
			n.Rejoin()
		}
		begin := time.Now()
		c.Leader()
		if took := time.Since(begin); took > 12*time.Second {
			t.Errorf("the election took %s", took)
		}
	})
}

// Leadership is handed again and again to a voter that cannot store entries. Each transfer is
// refused and writes go on. Without a name the other voter gets it, as before a shutdown.
func TestTransferToAVoterThatCannotLead(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, breakIt := range map[string]func(*raftstoretest.Node) (repair func()){
		"it is down":     func(n *raftstoretest.Node) func() { n.Stop(); return n.Start },
		"its disk hangs": func(n *raftstoretest.Node) func() { return n.Store.HangAppends() },
		"its disk is full": func(n *raftstoretest.Node) func() {
			n.Store.SetDiskFull(true)
			return func() { n.Store.SetDiskFull(false) }
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, 3)
			lead, broken, other := c.Leader(), c.Followers()[0], c.Followers()[1]
			repair := breakIt(broken)
			defer repair() // before the nodes are stopped
			lead.MustPut("k", "v")
			for range 3 {
				limit := within(t, 10*time.Second)
				if err := lead.Store.Transfer(limit, broken.ID); !errors.Is(err, raftstore.ErrNotReady) {
					t.Fatalf("the transfer ended with %v", err)
				}
				begin := time.Now()
				lead.MustPut("k", "w")
				if took := time.Since(begin); took > 5*time.Second {
					t.Errorf("a write after it took %s", took)
				}
				if !lead.Store.IsLeader() {
					t.Fatal("leadership has changed")
				}
			}
			if err := lead.Store.Transfer(within(t, 10*time.Second), ""); err != nil {
				t.Fatal(err)
			}
			if next := c.Leader(); next != other {
				t.Fatalf("%s leads, not %s", next.ID, other.ID)
			}
			other.MustPut("k", "x")
			other.Store.HandOver(within(t, 10*time.Second))
			if next := c.Leader(); next != lead {
				t.Errorf("%s leads, not %s", next.ID, lead.ID)
			}
		})
	}
}

// The engine of a leader waits for disk space in the middle of a write. The others take over.
func TestALeaderThatCannotApplyTransfersItsLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var full atomic.Bool
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
			cfg.BeforeApply(func() {
				for i == 0 && full.Load() {
					time.Sleep(10 * time.Millisecond)
				}
			})
		})
		old := c.Nodes[0]
		c.MoveTo(old)
		full.Store(true)
		defer full.Store(false) // before the nodes are stopped
		written := make(chan error, 1)
		go func() {
			_, err := old.Put("k", "v")
			written <- err
		}()
		time.Sleep(100 * time.Millisecond)
		old.Store.SetDiskFull(true)
		begin := time.Now()

		next := c.Leader(old)
		next.MustPut("after", "v")
		require.Less(t, time.Since(begin), 5*time.Second)
		require.Equal(t, "v", next.MustGet("k"))

		full.Store(false)
		old.Store.SetDiskFull(false)
		require.NoError(t, <-written)
		c.CheckEqual()
	})
}

// Followers forward writes to the old leader until a message of the next one arrives.
func TestAStoppingLeaderRefusesLateWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader, followers := c.Leader(), c.Followers()
		c.Delay(10 * time.Millisecond)
		writing, stop := context.WithCancel(t.Context())
		defer stop()
		var writers errgroup.Group
		for i := range 16 {
			writers.Go(func() (err error) {
				for time.Sleep(time.Duration(i) * 3 * time.Millisecond); err == nil && writing.Err() == nil; {
					_, err = followers[i%2].Put("k", "v")
				}
				return err
			})
		}
		time.Sleep(200 * time.Millisecond)
		leader.Stop()
		stop()
		require.NoError(t, writers.Wait())
	})
}
