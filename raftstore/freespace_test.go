package raftstore_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func deleteAll(t *testing.T, n *raftstoretest.Node) error {
	t.Helper()
	ctx := testkit.Context(t)
	_, err := n.Store.Apply(ctx,
		raftstore.Own("test", &command.Txn{Then: []*command.Op{{Kind: command.Op_DELETE_PREFIX}}}))
	return err
}

// Where all disks are short of space, deletions go on: through each node, and with another
// leader.
func TestDeletionsGoOnWhenDisksAreShort(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.StallTimeout = 500 * time.Millisecond })
		old := c.Leader()
		for _, n := range c.Nodes {
			n.Store.SetDiskShort(true)
		}
		for _, n := range c.Nodes {
			if _, err := n.Put("a", "1"); !errors.Is(err, raftstore.ErrDiskFull) || !raftstore.NotApplied(err) {
				t.Errorf("a write on %s: %v", n.ID, err)
			}
			if err := deleteAll(t, n); err != nil {
				t.Errorf("a deletion on %s: %v", n.ID, err)
			}
		}
		if err := old.Store.TakeSnapshot(t.Context()); !errors.Is(err, raftstore.ErrDiskFull) {
			t.Errorf("a snapshot on request: %v", err)
		}
		old.Stop()
		if err := deleteAll(t, c.Leader(old)); err != nil {
			t.Errorf("a deletion with another leader: %v", err)
		}
	})
}

func TestShortDisksMakeANodeUnreadyOnlyIfOthersTakeWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		short := c.Followers()[0]
		unready := func() bool { return errors.Is(short.Store.Ready(t.Context()), raftstore.ErrDiskFull) }
		short.Store.SetDiskShort(true)
		time.Sleep(3 * time.Second) // several rounds of asking the voters
		if !unready() {
			t.Error("the only node that is short of space is ready")
		}
		for _, n := range c.Nodes {
			n.Store.SetDiskShort(true)
		}
		for _, n := range c.Nodes {
			testkit.Eventually(t, n.ID+" to be ready", func() error { return n.Store.Ready(t.Context()) })
		}
		short.Store.SetDiskFull(true)
		if !unready() {
			t.Error("a node without space for deletions is ready")
		}
	})
}

// A majority with little space stops writes, and only that: else it would stop deletions, too.
func TestAMajorityOfShortDisksStopsWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader, others := c.Leader(), c.Followers()
		others[0].Store.SetDiskShort(true)
		leader.MustPut("a", "1")
		if got := others[0].MustGet("a"); got != "1" {
			t.Errorf("the node that is short of space read %q", got)
		}
		others[1].Store.SetDiskShort(true)
		testkit.Until(t, "the leader to refuse writes", func() bool {
			_, err := leader.Put("a", "2")
			return errors.Is(err, raftstore.ErrDiskFull)
		})
		if err := deleteAll(t, leader); err != nil {
			t.Errorf("a deletion: %v", err)
		}
		others[0].Store.SetDiskShort(false)
		testkit.Until(t, "the leader to take writes", func() bool {
			_, err := leader.Put("a", "3")
			return err == nil
		})
		c.CheckEqual()
	})
}

// A leader with little space hands over to the one member that has more.
func TestTheLeaderIsWhereThereIsSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		old, others := c.Leader(), c.Followers()
		others[0].Store.SetDiskShort(true)
		old.Store.SetDiskShort(true)
		testkit.Until(t, "the member with space to lead", func() bool { return others[1].Store.IsLeader() })
	})
}

// A full node refuses writes, so no later change would start another attempt.
func TestAFailedAttemptToReclaimSpaceIsRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := &testkit.Log{}
		n := raftstoretest.New(t, 1,
			func(_ int, c *raftstore.Config) { c.Logger = hclog.New(&hclog.LoggerOptions{Output: log}) }).Leader()
		n.MustPut("a", "1")
		n.Store.SetDiskFull(true) // so that no compaction fits
		for attempts := 1; attempts <= 2; attempts++ {
			testkit.Until(t, "an attempt to reclaim space", func() bool {
				return len(log.Lines("reclaiming space")) >= attempts
			})
		}
	})
}

func TestALeaderThatCompactsKeepsItsLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := raftstoretest.New(t, 3).Leader()
		leader.Store.SetCompacting()
		time.Sleep(3 * time.Second) // several rounds of asking the voters
		if !leader.Store.IsLeader() {
			t.Error("the leader has stepped down")
		}
	})
}
