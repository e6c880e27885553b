package raftstore_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// A deposed leader has more uncommitted entries than the new one has written since, and the
// new leaders have only a snapshot of the point where the two logs diverge.
func TestADeposedLeaderWithALongTailCatchesUp(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 1 })
		old := c.Leader()
		base := old.MustPut("k", "v")
		c.CheckEqual()

		old.Isolate()
		const tail = 100
		data, err := command.Encode(&command.Header{Operator: true}, command.Type_TYPE_TXN,
			raftstoretest.Set("k", "never committed"))
		if err != nil {
			t.Fatal(err)
		}
		for range tail {
			old.Store.Raft().Apply(data, 0)
		}
		for i := range 12 { // several segments of the log: what is removed of the last one can still be read
			c.Leader(old).MustPut("k", fmt.Sprint(i, strings.Repeat("x", 200<<10)))
		}
		// The message that waits for the deposed one still has that point; the next leader's has
		// not.
		next := c.Leader(old)
		last := c.Nodes[slices.IndexFunc(c.Nodes, func(n *raftstoretest.Node) bool { return n != old && n != next })]
		for _, n := range []*raftstoretest.Node{next, last} {
			testkit.Eventually(t, "the node to be ready", func() error { return n.Store.Ready(within(t, time.Second)) })
			if err := n.Store.TakeSnapshot(testkit.Context(t)); err != nil {
				t.Fatal(err)
			}
		}
		if first, index := last.Store.FirstLogIndex(), last.Store.SnapshotIndex(); first <= base || index >= base+tail || last.Store.TermOf(base) != 0 || old.Store.TermOf(base+tail) == 0 {
			t.Fatalf("shows nothing: the logs part at %d, one goes on from %d with a snapshot at %d, the other to %d",
				base, first, index, base+tail)
		}
		c.MoveTo(last)

		old.Rejoin()
		c.CheckEqual()
		next.Stop() // now nothing is committed without the deposed one
		again := func(value string) {
			t.Helper()
			testkit.Eventually(t, "a write", func() error {
				_, err := last.Put("k", value)
				return err
			})
			c.CheckEqual()
		}
		again("w")
		old.Stop()
		old.Start()
		again("x")
	})
}
