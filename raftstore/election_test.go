package raftstore_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestOneElectionReplacesASilentLeader(t *testing.T) {
	for name, tc := range map[string]struct {
		nodes        int
		fsync, limit time.Duration
	}{
		"fast disks":           {3, time.Millisecond, 750 * time.Millisecond},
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
		require.Less(t, time.Since(begin), 900*time.Millisecond)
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
