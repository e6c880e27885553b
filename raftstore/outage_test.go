package raftstore_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// keepWriting sends a write to each node at an interval, and ignores the errors.
func keepWriting(t *testing.T, c *raftstoretest.Cluster, interval time.Duration) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() {
			for ctx.Err() == nil {
				_, _ = n.Store.Apply(ctx, raftstore.Own("test", raftstoretest.Set("k", "v")))
				time.Sleep(interval)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// Clients cannot renew a TTL while the cluster commits nothing, whatever the cause is.
func TestAnOutageDoesNotUseUpATTL(t *testing.T) {
	const ttl = 8 * time.Second
	fill := func(n *raftstoretest.Node) func() {
		n.Store.SetDiskFull(true)
		return func() { n.Store.SetDiskFull(false) }
	}
	hang := func(n *raftstoretest.Node) func() {
		repaired := make(chan struct{})
		n.Store.GateSync(func() { <-repaired })
		return func() { close(repaired) }
	}
	all, followers := (*raftstoretest.Cluster).Up, (*raftstoretest.Cluster).Followers
	for name, tc := range map[string]struct {
		nodes  int
		faulty func(*raftstoretest.Cluster) []*raftstoretest.Node
		fault  func(*raftstoretest.Node) (repair func())
	}{
		"the only disk is full":         {1, all, fill},
		"all disks are full":            {3, all, fill},
		"the followers' disks are full": {3, followers, fill},
		"the only disk hangs":           {1, all, hang},
		"all disks hang":                {3, all, hang},
		"the followers' disks hang":     {3, followers, hang},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := raftstoretest.New(t, tc.nodes)
			leader := c.Leader()
			_, err := leader.Store.Apply(t.Context(), raftstore.Own("test", setTTL("lease", ttl)))
			require.NoError(t, err)

			var repairs []func()
			for _, n := range tc.faulty(c) {
				repairs = append(repairs, tc.fault(n))
			}
			stop := keepWriting(t, c, time.Second)
			defer stop()
			for range 2 * ttl / time.Second {
				time.Sleep(time.Second)
				leader.Store.ClusterTime() // requests and metrics read the clock
			}
			for _, repair := range repairs {
				repair()
			}
			testkit.Eventually(t, "a write", func() error {
				_, err := c.Leader().Put("after", "v")
				return err
			})

			time.Sleep(ttl / 2)
			require.Contains(t, raftstoretest.Contents(t, c.Leader()), "lease", "the outage has used up its TTL")
			time.Sleep(ttl/2 + time.Second)
			require.NotContains(t, raftstoretest.Contents(t, c.Leader()), "lease")
		})
	}
}

// Slow disks delay the write and the tick, but the delay does not grow with the TTL.
func TestSlowDisksDoNotStretchATTL(t *testing.T) {
	const ttl = 30 * time.Second
	for _, tc := range []struct {
		fsync time.Duration
		busy  bool
	}{{300 * time.Millisecond, true}, {time.Second, false}, {time.Second, true}} {
		bubble.Run(t, fmt.Sprintf("%v busy=%v", tc.fsync, tc.busy), func(t *testing.T) {
			c := raftstoretest.New(t, 3)
			leader := c.Leader()
			for _, n := range c.Nodes {
				setFsync(n, tc.fsync)
			}
			if tc.busy {
				stop := keepWriting(t, c, 100*time.Millisecond)
				defer stop()
			}
			sent := time.Now()
			_, err := leader.Store.Apply(t.Context(), raftstore.Own("test", setTTL("lease", ttl)))
			require.NoError(t, err)
			latest := time.Now().Add(ttl + 4*tc.fsync)

			time.Sleep(ttl - time.Since(sent))
			value, err := leader.Get("lease", raftstore.ReadOptions{Consistency: raftstore.Stale})
			require.NoError(t, err)
			require.Equal(t, "v", value, "the key has expired early")
			time.Sleep(time.Until(latest))
			require.NotContains(t, raftstoretest.Contents(t, leader), "lease")
		})
	}
}
