package raftstore_test

import (
	"fmt"
	"testing"
	"time"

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
