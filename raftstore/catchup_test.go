package raftstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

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
