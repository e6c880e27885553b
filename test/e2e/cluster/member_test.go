//go:build e2e

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// waitAllowed bounds the time without an acknowledged write during a planned change.
const waitAllowed = 3 * time.Second

// A fourth node joins under load, is promoted, becomes the leader and leaves. No acknowledged
// write is lost, and writes never stop for long.
func TestJoinTransferAndLeaveUnderLoad(t *testing.T) {
	harness.Parallel(t)
	membershipScenario(t)
}

func BenchmarkJoinTransferAndLeaveUnderLoad(b *testing.B) { membershipScenario(b) }

func membershipScenario(t testing.TB) {
	c := stable(t)
	load := c.StartWriters("member", 8, 200)
	steady(t, load, "start", func() {})

	fourth := c.AddNode()
	steady(t, load, "join", func() {
		fourth.Start()
		fourth.WaitReady(testkit.Timeout)
		wantPeers(t, c.Nodes[0], 4)
	})
	steady(t, load, "transfer to the new node", func() { transferTo(t, c.Nodes[0], c, fourth) })
	steady(t, load, "transfer to any", func() { transferTo(t, c.Nodes[1], c, nil) })
	if c.Leader() != fourth {
		transferTo(t, c.Nodes[2], c, fourth)
	}
	steady(t, load, "leave of the leader", func() {
		leave(t, c.Nodes[0], fourth.ID())
		wantPeers(t, c.Nodes[0], 3)
	})
	removedServesNothing(t, fourth)
	load.Stop()
	fourth.Kill9()
	load.NoWrongErrors(t)
	c.Verify(t, load.Ledger)
}

// steady runs a change under load and fails if writes stopped for too long.
func steady(t testing.TB, load *harness.Load, what string, change func()) {
	t.Helper()
	begin := time.Now()
	change()
	load.Run(t, time.Second)
	pause := load.LongestPause(begin, time.Now())
	t.Logf("%s: longest time without an acknowledged write %s", what, pause.Round(time.Millisecond))
	testkit.AtMost(t, what+": time without an acknowledged write", pause, waitAllowed)
}

func wantPeers(t testing.TB, n *harness.Node, voters int) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint(voters, " voters"), func() error {
		s, err := n.Status(testkit.Context(t))
		if err != nil {
			return err
		}
		have := 0
		for _, p := range s.Peers {
			if p.Voter {
				have++
			}
		}
		if len(s.Peers) != voters || have != voters {
			return fmt.Errorf("peers %+v", s.Peers)
		}
		return nil
	})
}

// leave asks n to remove a member. It repeats the request after the refusals that a busy machine
// causes: a member responds too late, or there is an election.
func leave(t testing.TB, n *harness.Node, id string) {
	t.Helper()
	testkit.Eventually(t, "the removal of "+id, func() error {
		a, err := n.Do(testkit.Context(t), "DELETE", "/cluster/leave/"+id, nil)
		if err == nil {
			err = a.Want(200)
		}
		e, refused := errors.AsType[*harness.APIError](err)
		if err == nil ||
			(refused && slices.Contains([]string{"transfer_failed", "would_lose_quorum", "no_leader"}, e.Code)) {
			return err
		}
		return testkit.Permanent(err)
	})
}

// transferTo asks node to transfer leadership to a member (nil: any) and waits until that is
// the leader.
func transferTo(t testing.TB, node *harness.Node, c *harness.Cluster, to *harness.Node) {
	t.Helper()
	before := c.Leader()
	body := map[string]string{}
	if to != nil {
		body["to"] = to.ID()
	}
	testkit.Eventually(t, "the transfer", func() error {
		a, err := node.Post(testkit.Context(t), "/cluster/transfer", body)
		if err != nil {
			return err
		}
		return a.Want(200)
	})
	testkit.Eventually(t, "the new leader", func() error {
		now, err := c.TryLeader()
		if err != nil {
			return err
		}
		if (to != nil && now != to) || (to == nil && now == before) {
			return fmt.Errorf("leader is %s", now.Name)
		}
		return nil
	})
}

// removedServesNothing checks that a removed node answers neither linearizable reads nor
// writes.
func removedServesNothing(t testing.TB, n *harness.Node) {
	t.Helper()
	begin := time.Now()
	var served time.Duration
	testkit.Eventually(t, "the removed node to refuse", func() error {
		if !n.Running() {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), 8*time.Second)
		defer cancel()
		_, rerr := n.Read(ctx, "x", "")
		_, werr := n.Put(ctx, "removed", []byte("x"), "")
		for _, err := range []error{rerr, werr} {
			if e := (*harness.APIError)(nil); err == nil || (errors.As(err, &e) && e.Status < 500) {
				served = time.Since(begin)
				return fmt.Errorf("the removed node answered: %s", fmt.Sprint(err))
			}
		}
		return nil
	})
	testkit.AtMost(t, "time for which a removed node serves", served, 10*time.Second)
}

// A node of one cluster is refused by another: the ids differ.
func TestANodeOfAnotherClusterIsRefused(t *testing.T) {
	harness.Parallel(t)
	a := stable(t)
	b := harness.Start(t, harness.Options{Nodes: 1})
	mustPut(t, b.Nodes[0], "mine", "b")
	mustPut(t, a.Nodes[0], "mine", "a")
	s, err := b.Nodes[0].Status(testkit.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	ans, err := a.Nodes[1].Post(testkit.Context(t), "/cluster/join", map[string]any{
		"node_id": s.NodeID, "address": b.Nodes[0].Raft, "api_address": b.Nodes[0].HTTP, "cluster_id": s.ClusterID})
	if err != nil {
		t.Fatal(err)
	}
	if e := (*harness.APIError)(nil); ans.Status != 409 || !errors.As(ans.Err(), &e) || e.Code != "wrong_cluster" {
		t.Errorf("joining with another cluster's id: %v, want 409 wrong_cluster", ans.Err())
	}
	if err := wantValue(b.Nodes[0], "mine", "b", 0); err != nil {
		t.Error(err)
	}
	wantPeers(t, a.Nodes[0], 3)
	a.SameDigest()
}

// On SIGTERM a leader transfers its leadership before it exits: the pause is short and the exit
// status 0.
func TestARollingRestartIsHardlyNoticed(t *testing.T) {
	harness.Parallel(t)
	rollingRestartScenario(t)
}

func BenchmarkARollingRestartIsHardlyNoticed(b *testing.B) { rollingRestartScenario(b) }

func rollingRestartScenario(t testing.TB) {
	c := three(t)
	load := c.StartWriters("rolling", 8, 200)
	for range 3 {
		leader := c.Leader()
		steady(t, load, "SIGTERM of the leader", leader.Stop)
		leader.Start()
		leader.WaitReady(testkit.Timeout)
	}
	load.Stop()
	load.NoWrongErrors(t)
	c.Verify(t, load.Ledger)
}
