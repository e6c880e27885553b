package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// settledGoroutines waits until the number of goroutines is at most want.
func settledGoroutines(t *testing.T, want int) {
	t.Helper()
	testkit.Eventually(t, "goroutines to end", func() error {
		if n := runtime.NumGoroutine(); n > want {
			return fmt.Errorf("%d goroutines, want at most %d", n, want)
		}
		return nil
	})
}

func openFiles(t *testing.T) int {
	t.Helper()
	list, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(list) + bubble.Conns()
}

func TestShutdownLeavesNothingBehind(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		before, files := runtime.NumGoroutine(), openFiles(t)
		c := raftstoretest.New(t, 3)
		for i := range 20 {
			c.Nodes[i%3].MustPut(fmt.Sprint(i), "v")
			c.Nodes[i%3].MustGet(fmt.Sprint(i))
		}
		store := c.Nodes[0].Store
		for _, n := range c.Nodes {
			n.Stop()
		}
		if err := store.Close(); err != nil {
			t.Errorf("a second Close: %v", err)
		}
		if _, err := store.ReadIndex(context.Background()); !errors.Is(err, raftstore.ErrShuttingDown) {
			t.Errorf("reading a closed store: %v", err)
		}
		settledGoroutines(t, before+1)
		if now := openFiles(t); now > files+2 {
			t.Errorf("%d open files, before %d", now, files)
		}
	})
}

func TestLeaderChangesAndSnapshotsLeaveNothingBehind(t *testing.T) {
	testkit.Long(t)
	bubble.Serial(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		for i := range 9 { // every connection there will be
			c.MoveTo(c.Nodes[i%3])
			for _, n := range c.Nodes {
				n.MustPut(fmt.Sprint(i), "v")
				n.MustGet(fmt.Sprint(i))
			}
		}
		snapshotAll(t, c, 0)
		goroutines, files := runtime.NumGoroutine(), openFiles(t)
		for i := range 50 {
			leader := c.Leader()
			next := c.Nodes[(i+1)%3]
			if next == leader {
				next = c.Nodes[(i+2)%3]
			}
			c.MoveTo(next)
			c.Nodes[i%3].MustPut("k", fmt.Sprint(i))
			if got := c.Nodes[(i+1)%3].MustGet("k"); got != fmt.Sprint(i) {
				t.Fatalf("after change %d: %q", i, got)
			}
		}
		for i := range 20 {
			snapshotAll(t, c, i)
		}
		settledGoroutines(t, goroutines+20)
		if now := openFiles(t); now > files+20 {
			t.Errorf("%d open files, before %d", now, files)
		}
		c.CheckEqual()
	})
}

func snapshotAll(t *testing.T, c *raftstoretest.Cluster, round int) {
	t.Helper()
	c.Leader().MustPut(fmt.Sprintf("snapshot%d", round), strings.Repeat("x", 100))
	c.CheckEqual()
	for _, n := range c.Nodes {
		if err := n.Store.TakeSnapshot(context.Background()); err != nil {
			t.Fatalf("snapshot on %s: %v", n.ID, err)
		}
	}
}

func TestNoMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.ElectionWait, cfg.RequestTimeout = 500*time.Millisecond, 2*time.Second
		})
		leader := c.Leader()
		leader.MustPut("a", "1")
		for _, n := range c.Followers() {
			n.Stop()
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_, err := leader.Store.Apply(ctx, raftstore.Own("test", raftstoretest.Set("a", "2")))
		if !errors.Is(err, raftstore.ErrOutcomeUnknown) && !errors.Is(err, raftstore.ErrNoLeader) {
			t.Fatalf("a write without a majority: %v", err)
		}
		if _, err := leader.Get("a", raftstore.ReadOptions{}); err == nil {
			t.Fatal("a linearizable read without a majority succeeded")
		}
		if got, err := leader.Get("a", raftstore.ReadOptions{Consistency: raftstore.Stale}); err != nil || got != "1" {
			t.Fatalf("a stale read: %q, %v", got, err)
		}
	})
}

// Raft doubles its pause with each failure to reach a follower, up to 10 s.
func TestFollowerGetsEntriesSoonAfterItIsBack(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		away := c.Followers()[0]
		away.Stop()
		stopped := time.Now()
		for i := range 300 { // each a failure
			c.Leader().MustPut("k", fmt.Sprint(i))
		}
		time.Sleep(2*time.Second - time.Since(stopped)) // raft's pauses grow
		away.Start()
		start := time.Now()
		if got := away.MustGet("k"); got != "299" {
			t.Fatalf("got %q", got)
		}
		took := time.Since(start)
		t.Logf("caught up after %s", took)
		if took > 2*time.Second {
			t.Errorf("it took %s to catch up", took)
		}
	})
}

// A leader vanishes: writers that wait for its response get an unknown outcome as soon as
// another node leads, and continue.
//
// The time of the election does not count, because delayed messages can split the votes several
// times in a row. TestOneElectionReplacesASilentLeader bounds that time.
func TestWritersGoOnWhenTheLeaderVanishes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		c.Delay(testkit.Size(40*time.Millisecond, 4*time.Millisecond))
		for range testkit.Size(2, 4) {
			gone := c.Leader()
			ctx := testkit.Context(t)
			var written, replaced atomic.Bool
			var writers sync.WaitGroup
			for i, n := range slices.Repeat(c.Followers(), 4) {
				writers.Go(func() {
					for done := false; !done && ctx.Err() == nil; {
						hasNewLeader := replaced.Load()
						if _, err := n.Put(fmt.Sprint("writer-", i), "v"); err == nil {
							written.Store(true)
							done = hasNewLeader
						}
					}
				})
			}
			testkit.Until(t, "the first write", written.Load)
			gone.Vanish()
			c.Leader(gone)
			elected := time.Now()
			replaced.Store(true)
			writers.Wait()
			if took := time.Since(elected); took > time.Second {
				t.Errorf("the last writer continued %s after the election", took)
			}
			gone.Appear()
			c.CheckEqual()
		}
	})
}

// The first start of a cluster warns of nothing. A member that is down is one line with its name,
// and its return another. A stop logs no error.
func TestTheLogNamesAMemberThatIsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := &testkit.Log{}
		c := raftstoretest.New(t, 3, func(_ int, c *raftstore.Config) {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
		})
		shows := func(text string) {
			t.Helper()
			testkit.Eventually(t, "a log line", func() error {
				if len(log.Lines(text)) == 0 {
					return fmt.Errorf("no line has %q", text)
				}
				return nil
			})
		}
		bad := func() []string { return append(log.Lines("[WARN]  raftstore"), log.Lines("[ERROR] raftstore")...) }
		if found := bad(); len(found) > 0 {
			t.Errorf("first start: %q", found)
		}
		down := c.Followers()[0]
		down.Stop()
		shows(down.ID + " does not respond")
		time.Sleep(2 * time.Second) // raft has six more lines in that time
		if found := bad(); len(found) != 1 {
			t.Errorf("a member is down: %q", found)
		}
		down.Start()
		shows(down.ID + " responds again")
		for _, n := range c.Nodes {
			n.Stop()
		}
		for _, line := range log.Lines("[ERROR]") {
			if !strings.Contains(line, "no majority") { // the last one to stop may wait for the others
				t.Errorf("after the stop: %s", line)
			}
		}
	})
}
