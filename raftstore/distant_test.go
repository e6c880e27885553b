package raftstore_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// The times in this file are those of a bubble, so they do not depend on the machine.
const (
	roundTrip = 40 * time.Millisecond
	syncTime  = 2 * time.Millisecond
	// soon is the longest wait of a request for its turn, if exchanges overlap.
	soon = roundTrip / 8
)

// inRegions starts a cluster whose nodes are a roundTrip apart, and lets it measure that.
func inRegions(t *testing.T, voters int, change ...func(int, *raftstore.Config)) *raftstoretest.Cluster {
	t.Helper()
	apart := func(_ int, cfg *raftstore.Config) {
		cfg.Network = bubble.Network{Latency: func(string) time.Duration { return roundTrip / 2 }}
	}
	c := raftstoretest.New(t, voters, append(change, apart)...)
	for _, n := range c.Nodes {
		setFsync(n, syncTime)
	}
	recordMembers(t, c, c.Nodes...)
	time.Sleep(time.Second)
	c.Leader().MustPut("k", "v")
	for _, n := range c.Nodes {
		n.MustGet("k")
	}
	return c
}

// slowest begins a request every 3 ms for half a second, and returns the longest time of those in
// the second half.
func slowest(t *testing.T, request func() error) time.Duration {
	t.Helper()
	took := make([]time.Duration, 160)
	var all sync.WaitGroup
	for i := range took {
		all.Go(func() {
			begin := time.Now()
			assert.NoError(t, request())
			took[i] = time.Since(begin)
		})
		time.Sleep(3 * time.Millisecond)
	}
	all.Wait()
	return slices.Max(took[len(took)/2:])
}

func putOn(n *raftstoretest.Node) func() error {
	return func() error {
		_, err := n.Put("k", "v")
		return err
	}
}

func getOn(n *raftstoretest.Node) func() error {
	return func() error {
		_, err := n.Get("k", raftstore.ReadOptions{})
		return err
	}
}

func TestRequestsBetweenRegionsWaitOnlyForTheirOwnRoundTrips(t *testing.T) {
	for _, tc := range []struct {
		name         string
		voters       int
		tls          bool
		followerRead time.Duration
	}{
		{"three voters", 3, false, roundTrip + soon},
		{"five voters with TLS", 5, true, 2*roundTrip + 3*soon}, // both nodes have a window
	} {
		bubble.Run(t, tc.name, func(t *testing.T) {
			ca := certstest.New(t)
			c := inRegions(t, tc.voters, func(_ int, cfg *raftstore.Config) {
				if tc.tls {
					cfg.TLS = ca.Peer(cfg.NodeID)
				}
			})
			leader, follower := c.Leader(), c.Followers()[0]
			assert.LessOrEqual(t, slowest(t, putOn(leader)), roundTrip+syncTime+soon, "put at the leader")
			assert.LessOrEqual(t, slowest(t, putOn(follower)), 2*roundTrip+syncTime+soon, "put at a follower")
			assert.LessOrEqual(t, slowest(t, getOn(leader)), roundTrip+soon, "get at the leader")
			assert.LessOrEqual(t, slowest(t, getOn(follower)), tc.followerRead, "get at a follower")
			c.CheckEqual()
		})
	}
}

func TestOneBadFollowerInAnotherRegionDelaysNoCommit(t *testing.T) {
	for name, fail := range map[string]func(*raftstoretest.Node) (heal func()){
		"slow disk": func(n *raftstoretest.Node) func() {
			setFsync(n, 300*time.Millisecond)
			return func() { setFsync(n, 0) }
		},
		"full disk": func(n *raftstoretest.Node) func() {
			n.Store.SetDiskFull(true)
			return func() { n.Store.SetDiskFull(false) }
		},
		"lost": func(n *raftstoretest.Node) func() {
			n.Vanish()
			return n.Appear
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := inRegions(t, 3)
			heal := fail(c.Followers()[0])
			assert.LessOrEqual(t, slowest(t, putOn(c.Leader())), roundTrip+syncTime+soon)
			heal()
			c.CheckEqual()
		})
	}
}

// A follower syncs each message, so a full window would queue at its disk.
func TestMessagesDoNotQueueAtSlowFollowers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const slowSync = 20 * time.Millisecond
		c := inRegions(t, 3)
		for _, n := range c.Followers() {
			setFsync(n, slowSync)
		}
		slowest(t, putOn(c.Leader())) // the windows adapt
		require.LessOrEqual(t, slowest(t, putOn(c.Leader())), roundTrip+3*slowSync)
	})
}

// Raft's timer is long here, so a write that waited for it would be late.
func TestABrokenConnectionCostsAWriteOnlyANewOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 2, func(_ int, cfg *raftstore.Config) { cfg.CommitTimeout = 5 * time.Second })
		leader, follower := c.Leader(), c.Followers()[0]
		for _, after := range []time.Duration{0, roundTrip / 4, roundTrip * 3 / 4} {
			slowest(t, putOn(leader)) // the pipeline is in use
			begin := time.Now()
			first := beginPut(t.Context(), app, leader, "first", "v")
			time.Sleep(after)
			second := beginPut(t.Context(), app, leader, "second", "v")
			follower.Reset()
			require.NoError(t, (<-first).err)
			require.NoError(t, (<-second).err)
			require.Less(t, time.Since(begin), time.Second, "the writes have waited for Raft's timer")
		}
		c.CheckEqual()
	})
}

func TestADistantMemberMovesDuringWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 3)
		leader, mover := c.Leader(), c.Followers()[0]
		var writes sync.WaitGroup
		writes.Go(func() { slowest(t, putOn(leader)) })
		time.Sleep(2 * roundTrip)
		address := bubble.Addr(t)
		require.NoError(t, leader.Store.AddNonvoter(t.Context(), mover.ID, address))
		mover.Stop()
		mover.Config.BindAddr = address
		mover.Start()
		writes.Wait()
		c.CheckEqual()
	})
}

// Raft passes one message to a pipeline for each append. That is too little for such a follower.
func TestADistantFollowerThatLagsCatchesUpWithoutFurtherWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 3, func(_ int, cfg *raftstore.Config) { cfg.MaxAppendEntries = 20 })
		leader, slow := c.Leader(), c.Followers()[0]
		resume := hangDisk(t, slow)
		slowest(t, putOn(leader))
		slowest(t, putOn(leader))
		last := leader.Store.AppliedIndex()
		resume()
		begin := time.Now()
		require.NoError(t, slow.Store.DB().WaitPublished(testkit.Context(t), last))
		require.Less(t, time.Since(begin), 25*roundTrip, "16 messages are missing")
	})
}

func TestADistantLeaderCommitsNothingBeforeItsOwnSync(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 3)
		leader := c.Leader()
		commit := leader.Store.CommitIndex()
		resume := hangDisk(t, leader)
		first := beginPut(t.Context(), app, leader, "first", "v")
		time.Sleep(soon)
		second := beginPut(within(t, 5*roundTrip), app, leader, "second", "v")
		refusal := (<-second).err
		require.Equal(t, commit, leader.Store.CommitIndex(), "committed before the leader's sync")
		require.True(t, raftstore.NotApplied(refusal), "the write has left the queue: %v", refusal)
		resume()
		require.NoError(t, (<-first).err)
		require.Empty(t, leader.MustGet("second"))
	})
}

// The writes of the first moments are in the log. Later ones can be repeated elsewhere.
func TestADistantLeaderThatIsCutOffKeepsLaterWritesInTheQueue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 3)
		leader := c.Leader()
		leader.Vanish()
		defer leader.Appear()
		first := beginPut(within(t, 10*roundTrip), app, leader, "first", "v")
		time.Sleep(soon)
		second := beginPut(within(t, 10*roundTrip), app, leader, "second", "v")
		time.Sleep(3 * roundTrip)
		late := beginPut(within(t, 5*roundTrip), app, leader, "late", "v")
		require.ErrorIs(t, (<-first).err, raftstore.ErrOutcomeUnknown)
		require.ErrorIs(t, (<-second).err, raftstore.ErrOutcomeUnknown)
		require.ErrorIs(t, (<-late).err, raftstore.ErrOverloaded)
	})
}

func TestADistantLeaderWhoseEntriesAreLostStepsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 3)
		old := c.Leader()
		old.LoseLargeMessages(1000)
		begin := time.Now()
		_, err := old.Put("k", strings.Repeat("v", 2000))
		require.ErrorIs(t, err, raftstore.ErrOutcomeUnknown)
		c.Leader(old).MustPut("k", "v")
		require.Less(t, time.Since(begin), 3*time.Second)
	})
}

// Another tenant waits for what a flood has in flight, and is in the next batch.
func TestBatchesInFlightAreBounded(t *testing.T) {
	for name, tc := range map[string]struct{ maxEntries, valueSize, inFlight, batch int }{
		"entries": {maxEntries: 10, valueSize: 1, inFlight: 6, batch: 6},
		"bytes":   {valueSize: 500 << 10, inFlight: 8 + 3, batch: 3}, // a batch follows just under 4 MiB
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := inRegions(t, 2, func(_ int, cfg *raftstore.Config) { cfg.MaxAppendEntries = tc.maxEntries })
			leader := c.Leader()
			value := strings.Repeat("v", tc.valueSize)
			var flood []<-chan proposed
			var most uint64
			for i := range 30 {
				flood = append(flood, beginPut(testkit.Context(t), flooder, leader, fmt.Sprint(i), value))
				time.Sleep(2 * time.Millisecond)
				most = max(most, leader.Store.Raft().LastIndex()-leader.Store.CommitIndex())
			}
			require.Greater(t, most, uint64(1), "no batches have overlapped")
			require.LessOrEqual(t, most, uint64(tc.inFlight), "too much is in flight")
			commit := leader.Store.CommitIndex()
			other := <-beginPut(testkit.Context(t), app, leader, "other", "v")
			require.NoError(t, other.err)
			require.LessOrEqual(t, other.index, commit+uint64(tc.inFlight+tc.batch))
			for _, done := range flood {
				require.NoError(t, (<-done).err)
			}
		})
	}
}

func TestLargeValuesBetweenRegionsWaitForOneRoundTrip(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		leader := inRegions(t, 3).Leader()
		value := strings.Repeat("v", 160<<10) // 2.2 MB in a round trip
		took := slowest(t, func() error {
			_, err := leader.Put("k", value)
			return err
		})
		require.LessOrEqual(t, took, roundTrip+syncTime+2*soon)
	})
}

// With one MiB for each round trip, it would never catch up with a leader that commits four.
func TestADistantFollowerCatchesUpInGrowingParts(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 3, func(_ int, cfg *raftstore.Config) { cfg.MaxAppendEntries = 20 })
		leader, slow := c.Leader(), c.Followers()[0]
		resume := hangDisk(t, slow)
		value := strings.Repeat("v", 200<<10)
		slowest(t, func() error {
			_, err := leader.Put("k", value)
			return err
		})
		last := leader.Store.AppliedIndex()
		resume()
		begin := time.Now()
		require.NoError(t, slow.Store.DB().WaitPublished(testkit.Context(t), last))
		require.Less(t, time.Since(begin), 20*roundTrip, "31 MiB are missing")
	})
}

// The second write is in flight when the first is committed, so its message does not say so.
func TestADistantFollowerSeesACommitWhileLaterWritesAreInFlight(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := inRegions(t, 3, func(_ int, cfg *raftstore.Config) { cfg.CommitTimeout = 5 * time.Second })
		leader, follower := c.Leader(), c.Followers()[0]
		first := beginPut(t.Context(), app, leader, "first", "v")
		time.Sleep(roundTrip * 3 / 4)
		second := beginPut(t.Context(), app, leader, "second", "v")
		index := (<-first).index
		begin := time.Now()
		require.NoError(t, follower.Store.DB().WaitPublished(t.Context(), index))
		require.LessOrEqual(t, time.Since(begin), roundTrip/2+soon)
		require.NoError(t, (<-second).err)
	})
}

func TestBatchesOverlapOnlyWhileTheNodesAreDistant(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		var latency atomic.Int64
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.Network = bubble.Network{Latency: func(string) time.Duration { return time.Duration(latency.Load()) }}
		})
		leader := c.Leader()
		overlapsAt := func(oneWay time.Duration) bool {
			latency.Store(int64(oneWay))
			time.Sleep(21 * time.Second) // the estimate follows a slower network within 20 s
			slowest(t, putOn(leader))
			return leader.Store.Overlaps()
		}
		require.False(t, overlapsAt(400*time.Microsecond))
		require.True(t, overlapsAt(roundTrip/2))
		require.False(t, overlapsAt(0))
		c.CheckEqual()
	})
}
