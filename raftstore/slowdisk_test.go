package raftstore_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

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
