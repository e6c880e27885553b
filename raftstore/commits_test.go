package raftstore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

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
