package raftstore_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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

func setFsync(n *raftstoretest.Node, d time.Duration) { n.Store.GateSync(func() { time.Sleep(d) }) }

// writeFor writes through each node for a time, twice a second at most. No write may fail.
func writeFor(t *testing.T, d time.Duration, nodes ...*raftstoretest.Node) {
	t.Helper()
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			for begin := time.Now(); time.Since(begin) < d; time.Sleep(500 * time.Millisecond) {
				_, err := n.Put("k", "v")
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
}

func TestASlowLeaderTransfersItsLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const fsync = 1200 * time.Millisecond // a slower leader steps down, see progress.go
		c := raftstoretest.New(t, 3)
		old, others := c.Leader(), c.Followers()
		term := old.Store.Term()
		setFsync(old, fsync)

		writeFor(t, 15*fsync, others...)
		require.NotSame(t, old, c.Leader())
		require.Equal(t, term+1, c.Leader().Store.Term())
		require.ErrorContains(t, old.Store.Degraded(), "the disk is slow")
		require.NoError(t, c.Leader().Store.Degraded())

		setFsync(old, 0)
		c.CheckEqual()
		c.Leader().MustPut("k", "fast")
		c.CheckEqual()
		require.NoError(t, old.Store.Degraded())
	})
}

func TestSlowDisksCauseNoFlapping(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		const slow, fast = 200 * time.Millisecond, 2 * time.Millisecond
		c := raftstoretest.New(t, 3)
		term := c.Leader().Store.Term()
		for _, n := range c.Nodes {
			setFsync(n, slow)
		}
		writeFor(t, 8*time.Second, c.Leader())
		require.Error(t, c.Leader().Store.Degraded())
		require.Equal(t, term, c.Leader().Store.Term(), "all disks are slow")

		for _, n := range c.Nodes {
			store := n.Store
			store.GateSync(func() {
				time.Sleep(fast)
				if store.IsLeader() {
					time.Sleep(slow)
				}
			})
		}
		writeFor(t, 22*time.Second, c.Leader())
		require.Error(t, c.Leader().Store.Degraded())
		require.Equal(t, term+2, c.Leader().Store.Term(), "each node is slow while it leads, and leads once")
	})
}

// The transfer's own entry takes longer than several election timeouts.
func TestASlowLeaderHandsOverBeforeItStops(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := raftstoretest.New(t, 3).Leader()
		setFsync(old, 1400*time.Millisecond)
		old.Store.HandOver(t.Context())
		require.False(t, old.Store.IsLeader())
	})
}
