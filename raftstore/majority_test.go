package raftstore_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// addNonvoter starts a node and adds it to the cluster. ca may be nil.
func addNonvoter(t *testing.T, c *raftstoretest.Cluster, id string, ca *certstest.Authority) *raftstoretest.Node {
	t.Helper()
	cfg := raftstoretest.Config(t, id)
	if ca != nil {
		cfg.TLS = ca.Peer(id)
	}
	n := raftstoretest.Start(t, cfg)
	require.NoError(t, n.Store.SetClusterID(raftstoretest.ClusterID))
	require.NoError(t, c.Leader().Store.AddNonvoter(testkit.Context(t), n.ID, n.Store.Addr()))
	testkit.Eventually(t, id+" to catch up", n.Store.Readable)
	c.Nodes = append(c.Nodes, n)
	return n
}

// wantService fails unless each of the nodes serves a write and a read soon.
func wantService(t *testing.T, nodes ...*raftstoretest.Node) {
	t.Helper()
	for _, n := range nodes {
		err := testkit.Poll(20*time.Second, func() error {
			if _, err := n.Put("served", n.ID); err != nil {
				return err
			}
			_, err := n.Get("served", raftstore.ReadOptions{})
			return err
		})
		require.NoError(t, err, "a running majority does not serve")
	}
}

func TestReadsContinueAfterTheRemovalOfAMemberThatTheyWaitFor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 2)
		leader, gone := c.Leader(), c.Followers()[0]
		gone.Isolate()
		var reads sync.WaitGroup
		defer reads.Wait()
		reads.Go(func() { leader.Get("k", raftstore.ReadOptions{}) })
		bubble.Tick()
		require.NoError(t, leader.Store.RemoveServer(testkit.Context(t), gone.ID))
		wantService(t, leader)
	})
}

// A read takes no time in a bubble, unless it waits for raft's own heartbeats.
func TestAReadSendsItsOwnHeartbeats(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := raftstoretest.New(t, 3).Leader()
		begin := time.Now()
		for range 10 {
			leader.MustGet("k")
		}
		require.Zero(t, time.Since(begin))
	})
}

func TestAnUnresponsiveVoterDelaysOneReadBriefly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader := c.Leader()
		time.Sleep(time.Second)   // both followers have responded to a heartbeat
		c.Followers()[0].Vanish() // among equally fast voters, the leader asks the first
		begin := time.Now()
		for range 10 {
			leader.MustGet("k")
		}
		require.LessOrEqual(t, time.Since(begin), 2*time.Millisecond)
	})
}

// Raft drops the entries that wait for the state machine when it stops.
func TestANodeStopsWhileEntriesWaitToBeApplied(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		c := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
			cfg.BeforeApply(func() {
				if slow.Load() {
					time.Sleep(6 * time.Second) // longer than a stop waits for proposals
				}
			})
		})
		n := c.Leader()
		s := n.Store
		slow.Store(true)
		for range 20 { // raft's state machine chooses at random between the next entry and the stop
			s.Raft().Apply(command.Empty(), 0)
			bubble.Tick()
		}
		var requests sync.WaitGroup
		defer requests.Wait()
		requests.Go(func() { n.Put("k", "v") })
		requests.Go(func() { s.AddNonvoter(within(t, time.Second), "n2", "127.0.0.1:1") })
		time.Sleep(100 * time.Millisecond)
		time.AfterFunc(5*time.Second, func() { slow.Store(false) })
		require.NoError(t, s.Close())
	})
}

func TestAVoterElectsANodeThatItDoesNotKnowAsAVoter(t *testing.T) {
	testkit.Long(t)
	for _, missed := range []string{"admission", "promotion"} {
		bubble.Run(t, missed, func(t *testing.T) {
			c := raftstoretest.New(t, 3)
			leader, away, replaced := c.Leader(), c.Followers()[0], c.Followers()[1]
			if missed == "admission" {
				away.Isolate()
			}
			added := addNonvoter(t, c, "n4", nil)
			time.Sleep(100 * time.Millisecond)
			away.Isolate()
			require.NoError(t, leader.Store.Promote(testkit.Context(t), added.ID))
			require.NoError(t, leader.Store.RemoveServer(testkit.Context(t), replaced.ID))
			replaced.Stop()
			leader.Isolate()
			away.Rejoin()
			wantService(t, added, away)
		})
	}
}

func TestANodeVotesBeforeItHasItsPromotion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 2)
		leader, other := c.Leader(), c.Followers()[0]
		added := addNonvoter(t, c, "n3", nil)
		added.Isolate()
		require.NoError(t, leader.Store.Promote(testkit.Context(t), added.ID))
		leader.Isolate()
		added.Rejoin()
		wantService(t, other, added)
	})
}

// With ids in certificates, the candidate is a non-member until a known member names it.
func TestAMemberNamesACandidateThatAnotherHasMissed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ca := certified(t, 3)
		leader, away, known := c.Leader(), c.Followers()[0], c.Followers()[1]
		away.Isolate()
		added := addNonvoter(t, c, "n4", ca)
		require.NoError(t, leader.Store.Promote(testkit.Context(t), added.ID))
		known.Store.SetDuplicateID(true) // it does not campaign
		leader.Isolate()
		away.Rejoin()
		wantService(t, added, away)
	})
}

func TestADemotionThatReachesNoVoterBlocksNoElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 4)
		leader, rest := c.Leader(), c.Followers()
		rest[1].Isolate()
		rest[2].Isolate()
		err := leader.Store.Demote(within(t, 200*time.Millisecond), rest[0].ID)
		require.ErrorIs(t, err, raftstore.ErrOutcomeUnknown)
		leader.Isolate()
		rest[1].Rejoin()
		rest[2].Rejoin()
		wantService(t, rest...)
	})
}

func TestAnUncommittedRemovalStopsNoNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader, out, other := c.Leader(), c.Followers()[0], c.Followers()[1]
		defer other.Store.HangAppends()() // it still responds to heartbeats
		err := leader.Store.RemoveServer(within(t, 100*time.Millisecond), out.ID)
		require.ErrorIs(t, err, raftstore.ErrOutcomeUnknown)
		out.Store.AskOthers()
		require.False(t, out.Store.Removed(), "the node stops because of a removal that is not committed")
	})
}

func TestAReadWithoutAMajorityEndsAtItsDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		for _, n := range c.Nodes {
			n.Isolate()
		}
		for _, n := range c.Nodes {
			const limit = 150 * time.Millisecond
			begin := time.Now()
			_, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{Deadline: begin.Add(limit)})
			require.ErrorIs(t, err, raftstore.ErrNoLeader)
			require.Equal(t, limit, time.Since(begin))
		}
	})
}
