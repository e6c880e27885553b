package raftstore_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func stampOf(t *testing.T, n *raftstoretest.Node, index uint64) int64 {
	t.Helper()
	ext, err := n.Store.Extensions(index)
	if err != nil {
		t.Fatalf("entry %d of %s: %v", index, n.ID, err)
	}
	if len(ext) != 17 || ext[0] != 1 {
		t.Fatalf("entry %d of %s: extensions %x", index, n.ID, ext)
	}
	return int64(binary.BigEndian.Uint64(ext[1:]))
}

// Every node has the stamps of the leader, on disk, in order, also after a restart;
// and a node's own clock, an hour off here, never shows.
func TestStampsReachEveryLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(i int, cfg *raftstore.Config) {
			off := time.Duration(i-1) * time.Hour
			cfg.SetClock(func() time.Time { return time.Now().Add(off) })
		})
		began := time.Now()
		indexes := make([]uint64, 30)
		for i := range indexes {
			indexes[i] = c.Nodes[i%3].MustPut(fmt.Sprint(i), "v")
			if i%10 == 9 {
				c.MoveTo(c.Nodes[(i/10)%3])
			}
		}
		took := time.Since(began)
		c.CheckEqual()
		want := make([]int64, len(indexes))
		for i, index := range indexes {
			want[i] = stampOf(t, c.Nodes[0], index)
			if i > 0 && want[i] < want[i-1] {
				t.Errorf("the stamp of entry %d is %d, before that %d", index, want[i], want[i-1])
			}
		}
		if last := time.Duration(want[len(want)-1]); last <= 0 || last > took+testkit.Timeout {
			t.Errorf("cluster time is %s after %s", last, took)
		}
		for round := range 2 {
			for _, n := range c.Nodes {
				for i, index := range indexes {
					if got := stampOf(t, n, index); got != want[i] {
						t.Fatalf("round %d: %s has stamp %d for entry %d, want %d", round, n.ID, got, index, want[i])
					}
				}
				if round == 0 {
					n.Stop()
					n.Start()
				}
			}
			c.Leader()
		}
	})
}

// All commands have a stamp, the first of a leader too, and none is before another
// one's: what a new leader gives a TTL before it is ready lives as long as any.
func TestStampsGrowAlongTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Delay(2 * time.Millisecond)
		ctx, stop := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		for w, n := range c.Nodes {
			wg.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					_, _ = n.Put(fmt.Sprintf("%d-%d", w, i), "v")
				}
			})
		}
		for i := range 6 {
			c.MoveTo(c.Nodes[i%3])
		}
		stop()
		wg.Wait()
		n := c.Leader()
		end := n.MustPut("last", "v")
		terms := map[uint64]bool{}
		var last int64
		commands := 0
		for i := n.Store.FirstLogIndex(); i <= end; i++ {
			term, isCommand, err := n.Store.Entry(i)
			if err != nil {
				t.Fatal(err)
			}
			terms[term] = true
			if !isCommand {
				continue
			}
			commands++
			stamp := stampOf(t, n, i)
			if stamp < last {
				t.Fatalf("entry %d of term %d has stamp %d, before it %d", i, term, stamp, last)
			}
			last = stamp
		}
		t.Logf("%d commands in %d terms", commands, len(terms))
		if len(terms) < 4 {
			t.Errorf("%d terms only", len(terms))
		}
	})
}

// A follower that gets the state as a snapshot continues in the same cluster time.
func TestTimeGoesOnAfterASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.TrailingLogs = 4 })
		away := c.Followers()[0]
		away.Stop()
		for i := range 20 {
			c.Leader().MustPut(fmt.Sprint(i), "v")
		}
		if err := c.Leader().Store.TakeSnapshot(context.Background()); err != nil {
			t.Fatal(err)
		}
		before := c.Leader().MustPut("before", "v")
		at := stampOf(t, c.Leader(), before)
		away.Start()
		if got := away.MustGet("before"); got != "v" {
			t.Fatal(got)
		}
		c.MoveTo(away)
		if after := stampOf(t, away, away.MustPut("after", "v")); after < at {
			t.Errorf("cluster time went from %d back to %d", at, after)
		}
	})
}

// The time of a backup from an older cluster is ahead. TTLs do not wait until it is reached.
func TestTimeGoesOnAfterARestore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := raftstoretest.New(t, 1).Nodes[0]
		time.Sleep(4 * time.Second) // how far it is ahead
		if _, err := old.Store.Apply(t.Context(), raftstore.Own("test", setTTL("late", time.Hour))); err != nil {
			t.Fatal(err)
		}
		full := raftstoretest.Save(t, old, 0)
		n := raftstoretest.New(t, 1).Nodes[0]
		for n.MustPut("b", "2") <= full.Header.Index {
		}
		restore(t, n, full)
		soon := setTTL("soon", 200*time.Millisecond)
		if _, err := n.Store.Apply(t.Context(), raftstore.Own("test", soon)); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		testkit.Eventually(t, "the key to expire", func() error {
			if _, there := raftstoretest.Contents(t, n)["soon"]; there {
				return errors.New("it is still there")
			}
			return nil
		})
		if took := time.Since(begin); took > 2*time.Second {
			t.Errorf("a TTL of 200 ms took %v", took)
		}
	})
}

// Clients cannot renew a TTL during a restore, so that time does not count, whichever node
// completes the restore.
func TestTimeStandsStillDuringARestore(t *testing.T) {
	const ttl = 3 * time.Second
	for name, disturb := range map[string]func(*raftstoretest.Cluster){
		"one leader":  func(*raftstoretest.Cluster) {},
		"an election": func(c *raftstoretest.Cluster) { c.Leader().Stop() },
		"a restart": func(c *raftstoretest.Cluster) {
			for _, n := range c.Nodes {
				n.Stop()
			}
			for _, n := range c.Nodes {
				n.Start()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "one leader" {
				testkit.Long(t)
			}
			bubble.Test(t, func(t *testing.T) {
				c := raftstoretest.New(t, 3)
				var resumed atomic.Bool
				for _, n := range c.Nodes {
					n.Store.AroundFastForwards(func(state io.Reader, install func(io.Reader) error) error {
						if !resumed.Load() {
							return errors.New("held by the test")
						}
						return install(state)
					})
				}
				_, err := c.Leader().Store.Apply(t.Context(), raftstore.Own("test", setTTL("lease", ttl)))
				require.NoError(t, err)
				beginRestore(t, c.Leader())
				time.Sleep(ttl)
				disturb(c)
				resumed.Store(true)
				testkit.Eventually(t, "a write", func() error {
					_, err := c.Leader().Put("after", "v")
					return err
				})

				time.Sleep(ttl - time.Second)
				require.Contains(t, raftstoretest.Contents(t, c.Leader()), "lease", "the restore has used up its TTL")
				time.Sleep(ttl)
				require.NotContains(t, raftstoretest.Contents(t, c.Leader()), "lease")
			})
		})
	}
}

// Plain writes do not store their time in the state, so a node that has just started finds that
// time only in its log. If it led with an earlier time, a later leader that has seen the writes
// could end all TTLs that were set meanwhile.
func TestALeaderThatHasJustStartedContinuesFromTheLastStamp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		steady := c.Leader()
		var last uint64
		for range 30 {
			time.Sleep(time.Second)
			last = steady.MustPut("plain", "v")
		}
		c.CheckEqual()
		steady.Isolate() // a transfer would write an entry
		for _, n := range c.Nodes {
			if n != steady {
				n.Stop()
				n.Start()
			}
		}
		res, err := c.Leader(steady).Store.Apply(t.Context(), raftstore.Own("test", setTTL("lease", 20*time.Second)))
		require.NoError(t, err)

		steady.Rejoin()
		c.MoveTo(steady)
		time.Sleep(3 * time.Second)
		require.Contains(t, raftstoretest.Contents(t, steady), "lease", "a TTL of 20 s has ended early")
		require.GreaterOrEqual(t, stampOf(t, steady, res.Index), stampOf(t, steady, last), "cluster time has gone back")
	})
}
