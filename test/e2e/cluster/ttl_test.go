//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// Without faults a TTL is never early and at most 1.5 s late.
func TestTTLWithoutFaults(t *testing.T) {
	harness.Parallel(t)
	ttlScenario(t)
}

func BenchmarkTTLWithoutFaults(b *testing.B) { ttlScenario(b) }

func ttlScenario(t testing.TB) {
	c := three(t)
	l := startLives(t, c, 3*time.Second)
	harness.Hold(t.Context(), harness.Size(0, 5*time.Second, 20*time.Second))
	l.judge(t, 1500*time.Millisecond)
	c.SameDigest()
}

// Ten leaders in a row are killed with SIGKILL. No key expires early, or later than the outages
// plus 2 s. The simulation checks the former after every change.
func BenchmarkTTLWhileLeadersAreKilled(b *testing.B) {
	c := three(b)
	l := startLives(b, c, 5*time.Second)
	probe := c.StartWriters("probe", 4, 16)
	for range testkit.Size(3, 10) {
		harness.Hold(b.Context(), time.Second)
		leader := c.Leader()
		killed := time.Now()
		leader.Kill9()
		l.outageSince(b, killed, c.Other(leader))
		leader.Start()
		leader.WaitReady(testkit.Timeout)
	}
	probe.Stop()
	probe.NoWrongErrors(b)
	l.judge(b, 2*time.Second)
	c.Verify(b, probe.Ledger)
}

// The leader is paused for 5 s. Another node is elected in the meantime, while the clock of the
// first one continues. Then the first one becomes the leader again.
func TestTTLWhileTheLeaderSleeps(t *testing.T) {
	harness.Parallel(t)
	sleepingLeaderScenario(t)
}

func BenchmarkTTLWhileTheLeaderSleeps(b *testing.B) { sleepingLeaderScenario(b) }

func sleepingLeaderScenario(t testing.TB) {
	c := three(t)
	l := startLives(t, c, 8*time.Second)
	for range testkit.Size(1, 4) {
		harness.Hold(t.Context(), time.Second)
		leader := c.Leader()
		paused := time.Now()
		leader.Pause()
		l.outageSince(t, paused, c.Other(leader))
		harness.Hold(t.Context(), 5*time.Second-time.Since(paused))
		leader.Resume()
		leader.WaitReady(testkit.Timeout)
		testkit.Eventually(t, leader.Name+" to lead again", func() error {
			if now, err := c.TryLeader(); err != nil || now == leader {
				return err
			}
			_, err := c.Leader().SendJSON(testkit.Context(t), http.MethodPost, "/cluster/transfer",
				map[string]string{"to": leader.ID()})
			return fmt.Errorf("not yet: %w", err)
		})
	}
	l.judge(t, 2*time.Second)
	c.SameDigest()
}

// outageSince waits until another node accepts a write after a fault, and records the time in
// between.
func (l *lives) outageSince(t testing.TB, fault time.Time, other *harness.Node) {
	t.Helper()
	testkit.Eventually(t, "a write after the fault", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_, err := other.Put(ctx, "outage", []byte("over"), "")
		return err
	})
	end := time.Now()
	t.Logf("a write after %s", end.Sub(fault).Round(time.Millisecond))
	l.out(fault, end)
}

// services is the number of services in both benchmarks.
const services = 10000

// register registers all services from many clients at once; ttl returns the TTL of each.
func register(t testing.TB, c *harness.Cluster, ttl func() time.Duration) {
	t.Helper()
	each(t, 48, func(i int) error {
		body := map[string]any{
			"address": "10.0.0.1",
			"port":    8000 + i%1000,
			"tags":    []string{"v1"},
			"ttl":     ttl().String(),
		}
		a, err := c.Nodes[i%len(c.Nodes)].SendJSON(testkit.Context(t), http.MethodPut,
			fmt.Sprintf("/services/service-%d", i), body)
		if err == nil {
			err = a.Want(http.StatusOK)
		}
		return err
	})
}

// each calls fn for every service from this many goroutines.
func each(t testing.TB, clients int, fn func(i int) error) {
	t.Helper()
	var next, failed atomic.Int64
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for i := int(next.Add(1) - 1); i < services && failed.Load() == 0; i = int(next.Add(1) - 1) {
				if err := fn(i); err != nil {
					failed.Add(1)
					t.Errorf("service %d: %v", i, err)
				}
			}
		})
	}
	wg.Wait()
	if failed.Load() > 0 {
		t.FailNow()
	}
}

const servicesMetric = "konsul_persistence_services"

// 10,000 services expire at the same time under 16 writers: no election, no failed write.
func BenchmarkAStormOfExpiries(b *testing.B) {
	c := three(b)
	n := c.Nodes[0]
	at := time.Now().Add(testkit.Size(20*time.Second, 60*time.Second))
	register(b, c, func() time.Duration { return time.Until(at).Round(time.Millisecond) })
	testkit.Eventually(b, "all services on "+n.Name, func() error {
		if got := n.MustMetric(servicesMetric); got != services {
			return fmt.Errorf("%v services", got)
		}
		return nil
	})
	left := time.Until(at)
	if left < 2*time.Second {
		b.Fatalf("registering took too long: %s are left", left)
	}
	b.Logf("%d services registered, %s before they expire", services, left.Round(time.Second))
	before, err := n.Status(testkit.Context(b))
	if err != nil {
		b.Fatal(err)
	}
	harness.Hold(b.Context(), left-2*time.Second)
	load := c.StartWriters("storm", 16, 256)
	harness.Hold(b.Context(), time.Until(at)-200*time.Millisecond) // the answer takes some time, too
	if got := n.MustMetric(servicesMetric); got != services {
		b.Errorf("%v of %d services are left before they are due", got, services)
	}
	testkit.Eventually(b, "all services to expire", func() error {
		if got := n.MustMetric(servicesMetric); got != 0 {
			return fmt.Errorf("%v are left", got)
		}
		return nil
	})
	took := time.Since(at)
	harness.Hold(b.Context(), time.Second)
	load.Stop()
	end := time.Now()
	after, err := n.Status(testkit.Context(b))
	if err != nil {
		b.Fatal(err)
	}
	b.Logf("all expired within %s; %d writes beside them, the longest pause %s", took.Round(10*time.Millisecond),
		load.Acked(), load.LongestPause(at.Add(-time.Second), end).Round(time.Millisecond))
	if before.Term != after.Term || before.LeaderID != after.LeaderID {
		b.Errorf("an election: leader %s in term %d, then %s in term %d",
			before.LeaderID, before.Term, after.LeaderID, after.Term)
	}
	if len(load.Errors) > 0 {
		b.Errorf("writes failed: %v", load.Errors)
	}
	load.NoWrongErrors(b)
	c.Verify(b, load.Ledger)
}

// The cost of 10,000 services with a TTL of 10 s and a heartbeat every 5 s.
func BenchmarkTenThousandHeartbeats(b *testing.B) {
	const ttl, every = 10 * time.Second, 5 * time.Second
	c := three(b)
	register(b, c, func() time.Duration { return time.Minute })
	each(b, 48, func(i int) error { return heartbeat(c, i) }) // warm
	register(b, c, func() time.Duration { return ttl })
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	var beats, failed atomic.Int64
	var wg sync.WaitGroup
	const clients = 50
	for w := range clients {
		wg.Go(func() {
			for round := time.Now(); ctx.Err() == nil; round = round.Add(every) {
				for i := w; i < services && ctx.Err() == nil; i += clients {
					due := round.Add(every * time.Duration(i) / services)
					harness.Hold(ctx, time.Until(due))
					if err := heartbeat(c, i); err != nil && ctx.Err() == nil {
						failed.Add(1)
						b.Errorf("heartbeat of service %d: %v", i, err)
						return
					}
					beats.Add(1)
				}
			}
		})
	}
	harness.Hold(ctx, 2*every) // every service has been renewed by then
	start, from, used := time.Now(), beats.Load(), make([]time.Duration, len(c.Nodes))
	for i, n := range c.Nodes {
		used[i] = n.CPU()
	}
	ticks := c.Leader().MustMetric("konsul_raft_ticks_total")
	harness.Hold(ctx, testkit.Size(5*time.Second, 60*time.Second))
	took, done := time.Since(start), beats.Load()-from
	var sum time.Duration
	for i, n := range c.Nodes {
		cpu := n.CPU() - used[i]
		sum += cpu
		b.Logf("%s: %.0f%% of a core, %d MiB of memory", n.Name, 100*cpu.Seconds()/took.Seconds(), n.Memory()>>20)
	}
	b.Logf("%.0f heartbeats/s, %.1f ticks/s: %.0f%% of a core on three nodes together, %s for each heartbeat",
		float64(done)/took.Seconds(), (c.Leader().MustMetric("konsul_raft_ticks_total")-ticks)/took.Seconds(),
		100*sum.Seconds()/took.Seconds(), (sum / time.Duration(max(done, 1))).Round(time.Microsecond))
	if got := c.Nodes[0].MustMetric(servicesMetric); got != services {
		b.Errorf("%v of %d services are left, though all were renewed", got, services)
	}
	cancel()
	wg.Wait()
	c.SameDigest()
}

func heartbeat(c *harness.Cluster, i int) error {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	a, err := c.Nodes[i%len(c.Nodes)].Do(ctx, http.MethodPut, fmt.Sprintf("/services/service-%d/heartbeat", i), nil)
	if err == nil {
		err = a.Want(http.StatusOK)
	}
	return err
}
