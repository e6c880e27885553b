package raftstore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/engineapi"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// hourApart gives the nodes clocks that are an hour apart.
func hourApart(i int, cfg *raftstore.Config) {
	off := time.Duration(i-1) * time.Hour
	cfg.SetClock(func() time.Time { return time.Now().Add(off) })
}

// life is a key with a TTL: when it was sent, acknowledged, and seen gone on a node.
type life struct {
	ttl         time.Duration
	sent, acked time.Time
	gone        time.Time
}

// lives watches keys come and go.
type lives struct {
	t  *testing.T
	mu sync.Mutex
	of map[string]*life
}

func newLives(t *testing.T) *lives {
	t.Helper()
	return &lives{t: t, of: map[string]*life{}}
}

func setTTL(key string, ttl time.Duration) *command.Txn {
	txn := raftstoretest.Set(key, "v")
	txn.Then[0].Ttl = int64(ttl)
	return txn
}

// put writes a key through the node; one with an unknown outcome is not watched.
func (l *lives) put(n *raftstoretest.Node, key string, ttl time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	sent := time.Now()
	_, err := n.Store.Apply(ctx, raftstore.Own("test", setTTL(key, ttl)))
	acked := time.Now()
	if errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return
	}
	if err != nil {
		l.t.Errorf("putting %s: %v", key, err)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	li := l.life(key)
	li.ttl, li.sent, li.acked = ttl, sent, acked
}

func (l *lives) life(key string) *life {
	if l.of[key] == nil {
		l.of[key] = &life{}
	}
	return l.of[key]
}

// watch records on one node when keys go, until the test ends.
func (l *lives) watch(n *raftstoretest.Node) {
	l.t.Helper()
	sub, err := n.Store.FSM().Subscribe(fsm.Filter{Prefix: []byte("ttl/")}, n.Store.AppliedIndex())
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(sub.Close)
	go func() {
		for {
			events, _, err := sub.Next(context.Background())
			if err != nil {
				return
			}
			now := time.Now()
			l.mu.Lock()
			for _, ev := range events {
				if li := l.life(string(ev.Key)); ev.Deleted && li.gone.IsZero() {
					li.gone = now
				}
			}
			l.mu.Unlock()
		}
	}()
}

// judge waits until every key is gone and checks that none went early, nor later than
// allowed. It prints how late they were.
func (l *lives) judge(allowed time.Duration) {
	l.t.Helper()
	testkit.Eventually(l.t, "all keys to expire", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for key, li := range l.of {
			if li.ttl > 0 && li.gone.IsZero() {
				return fmt.Errorf("%s with ttl %s has not gone %s after it was acknowledged",
					key, li.ttl, time.Since(li.acked))
			}
		}
		return nil
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	var late []time.Duration
	for key, li := range l.of {
		if li.ttl == 0 {
			continue // outcome unknown
		}
		if early := li.sent.Add(li.ttl).Sub(li.gone); early > 0 {
			l.t.Errorf("%s with ttl %s went %s early", key, li.ttl, early)
		}
		late = append(late, li.gone.Sub(li.acked.Add(li.ttl)))
	}
	if len(late) == 0 {
		l.t.Fatal("no key was judged")
	}
	slices.Sort(late)
	at := func(p float64) time.Duration { return late[int(p*float64(len(late)-1))].Round(time.Millisecond) }
	l.t.Logf("%d keys: late by min %s, median %s, p99 %s, max %s; allowed %s",
		len(late), at(0), at(0.5), at(0.99), at(1), allowed)
	if worst := late[len(late)-1]; worst > allowed {
		l.t.Errorf("one went %s late, allowed %s", worst, allowed)
	}
}

func randomTTL() time.Duration { return 100*time.Millisecond + rand.N(3*time.Second) }

func TestTTLIsNeverEarlyAndHardlyLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, hourApart)
		l := newLives(t)
		l.watch(c.Followers()[0])
		for i := range testkit.Size(100, 300) {
			l.put(c.Nodes[i%3], fmt.Sprintf("ttl/%d", i), randomTTL())
		}
		l.judge(1500 * time.Millisecond)
		c.CheckEqual()
	})
}

// Leaders vanish, and come back with clocks that have gone on meanwhile. Nothing expires
// early, or later than the outages and 2 s.
func TestTTLOverLeaderChanges(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, hourApart)
		l := newLives(t)
		for _, n := range c.Nodes {
			l.watch(n)
		}
		ctx, stop := context.WithCancel(context.Background())
		defer stop()
		var wg sync.WaitGroup
		for w, n := range c.Nodes {
			wg.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					l.put(n, fmt.Sprintf("ttl/%d-%d", w, i), randomTTL())
					time.Sleep(testkit.Size(100*time.Millisecond, 10*time.Millisecond))
				}
			})
		}
		var outages time.Duration
		for range 4 {
			old := c.Leader()
			began := time.Now()
			old.Isolate()
			c.Leader(old)
			outages += time.Since(began)
			time.Sleep(2*time.Second - time.Since(began)) // the old leader's clock gets ahead
			old.Rejoin()
			c.MoveTo(old) // it leads with a clock that stood at another time
		}
		stop()
		wg.Wait()
		t.Logf("4 outages of %s in all", outages)
		l.judge(outages + 2*time.Second)
		c.CheckEqual()
	})
}

// Without a deadline the log stands still; a deadline far away makes cluster time
// move once a second; a nearer one is not missed for that.
func TestTicksOnlyWhileThereIsADeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		n.MustPut("a", "b")
		before := n.Store.Raft().LastIndex()
		time.Sleep(1500 * time.Millisecond)
		if now := n.Store.Raft().LastIndex(); now != before {
			t.Fatalf("entry %d came by itself, though nothing has a deadline", now)
		}
		l := newLives(t)
		l.watch(n)
		if _, err := n.Store.Apply(t.Context(), raftstore.Own("test", setTTL("far", time.Hour))); err != nil {
			t.Fatal(err)
		}
		from, began := n.Store.Raft().LastIndex(), time.Now()
		testkit.Eventually(t, "three ticks", func() error {
			if n.Store.Raft().LastIndex() < from+3 { // the first may come at once
				return errors.New("no ticks")
			}
			return nil
		})
		if took := time.Since(began); took < 1500*time.Millisecond || took > 5*time.Second {
			t.Errorf("three ticks took %s", took)
		}
		l.put(n, "ttl/near", 200*time.Millisecond)
		l.judge(600 * time.Millisecond)
		deletion := &command.Txn{Then: []*command.Op{{Kind: command.Op_DELETE, Key: []byte("far")}}}
		if _, err := n.Store.Apply(t.Context(), raftstore.Own("test", deletion)); err != nil {
			t.Fatal(err)
		}
		v, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		now, err := v.Time()
		if err != nil || now <= 0 || n.Store.ClusterTime() < now {
			t.Errorf("cluster time is %d, in the state %d: %v", n.Store.ClusterTime(), now, err)
		}
	})
}

// What is due while the disk is full goes when there is free space again.
func TestTicksWaitForSpaceOnTheDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Nodes[0]
		l := newLives(t)
		l.watch(n)
		l.put(n, "ttl/a", 300*time.Millisecond)
		began := time.Now()
		n.Store.SetDiskFull(true)
		time.Sleep(time.Second)
		if got, err := n.Get("ttl/a", raftstore.ReadOptions{Consistency: raftstore.Stale}); err != nil || got != "v" {
			t.Fatalf("%q, %v", got, err)
		}
		n.Store.SetDiskFull(false)
		l.judge(time.Since(began) + 2*time.Second)
	})
}

// Time goes on where it stood after all nodes were down, and a service that expires
// says so for an hour.
func TestTTLOverRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3, hourApart)
		e := engineapi.New(c.Leader().Store, engineapi.Options{})
		if err := e.SetService("web", []byte("data"), 3*time.Second); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for _, n := range c.Nodes {
			n.Stop()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		e = engineapi.New(c.Leader().Store, engineapi.Options{})
		testkit.Until(t, "the service to expire", func() bool {
			got, err := e.GetService("web")
			expired := errors.Is(err, registry.ErrServiceExpired)
			if !expired && (err != nil || string(got) != "data") {
				t.Fatalf("%q, %v", got, err)
			}
			return expired
		})
		if lived := time.Since(began); lived < 3*time.Second-50*time.Millisecond {
			t.Errorf("it lived %s only", lived)
		}
		names, err := e.ListServices()
		if err != nil || len(names) != 0 {
			t.Errorf("%v, %v", names, err)
		}
		c.CheckEqual()
	})
}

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

// Leases outlive a pause of the only node that accepts renewals, and still expire without
// renewals.
func TestAPauseExpiresNothingThatIsRenewed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var paused atomic.Int64
		n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
			cfg.SetClock(func() time.Time { return time.Now().Add(time.Duration(paused.Load())) })
		}).Nodes[0]
		apply := func(m proto.Message) command.Result_Code {
			t.Helper()
			res, err := n.Store.Apply(t.Context(), raftstore.Own("test", m))
			if err != nil {
				t.Fatal(err)
			}
			return res.Code
		}
		const ttl = 10 * time.Second
		apply(&record.Service{Name: "web", Id: "web", Ttl: int64(ttl)})
		paused.Add(int64(time.Hour))
		// Two ticks: the first may have been on its way.
		before := n.Store.AppliedIndex()
		testkit.Until(t, "two ticks", func() bool { return n.Store.AppliedIndex() >= before+2 })
		if code := apply(&command.Heartbeat{Name: "web", Id: "web"}); code != command.Result_OK {
			t.Fatalf("a heartbeat after the pause: %s", code)
		}
		testkit.Until(t, "the service to expire", func() bool {
			names, err := engineapi.New(n.Store, engineapi.Options{}).ListServices()
			if err != nil {
				t.Fatal(err)
			}
			paused.Add(int64(time.Second))
			return len(names) == 0
		})
	})
}
