//go:build e2e

package cluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// withIDs creates three nodes with the configured ids n1, n2, n3, which do not depend on the
// data directories.
func withIDs(t *testing.T) *harness.Cluster {
	t.Helper()
	c := harness.New(t, harness.Options{Nodes: 3})
	for i, n := range c.Nodes {
		n.SetEnv("KONSUL_RAFT_NODE_ID", fmt.Sprint("n", i+1))
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	oneCluster(t, c)
	return c
}

// A voter that lost its disk restarts with its configured id and no data. It must not count as
// the former voter: it must neither form a majority with the one node that missed the writes,
// nor receive the cluster's first configuration again.
func TestAVoterWithoutItsDataIsNotCountedAgain(t *testing.T) {
	harness.Parallel(t)
	c := withIDs(t)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	n1.Stop()
	const writes = 50
	for i := range writes {
		testkit.Eventually(t, "a write without n1", func() error {
			_, err := n3.Put(testkit.Context(t), fmt.Sprint("kept/", i), []byte("v"), "")
			return err
		})
	}
	n2.Kill9()
	n3.Kill9()
	if err := os.RemoveAll(n2.DataDir); err != nil {
		t.Fatal(err)
	}
	n2.Start()
	n1.Start()
	outside(t, n2, testkit.Size(5*time.Second, 15*time.Second), func() error {
		if a, err := n1.Get(testkit.Context(t), "/cluster/leader"); err == nil && a.Status == 200 {
			return fmt.Errorf("n1 has a leader: %s", a.Body)
		}
		return nil
	})

	n3.Start()
	n3.WaitReady(testkit.Timeout)
	n1.WaitReady(testkit.Timeout)
	for i := range writes {
		if err := wantValue(n1, fmt.Sprint("kept/", i), "v", 0); err != nil {
			t.Fatal(err)
		}
	}
	outside(t, n2, 3*time.Second, func() error { return nil })

	// The procedure of docs/members.md, "Replace a lost disk".
	leave(t, n1, "n2")
	n2.Restart()
	n2.WaitReady(testkit.Timeout)
	wantPeers(t, n1, 3)
	if err := wantValue(n2, "kept/0", "v", 0); err != nil {
		t.Fatal(err)
	}
	mustPut(t, n2, "after", "v")
	c.SameDigest()
}

// outside checks for a while that a node does not take part in the cluster, and calls also.
func outside(t *testing.T, n *harness.Node, during time.Duration, also func() error) {
	t.Helper()
	n.ID() // waits for its API
	testkit.Consistently(t, during, func() error {
		s, err := n.Status(testkit.Context(t))
		if err != nil {
			t.Fatal(err)
		}
		if s.ClusterID != "" || s.Term != 0 || s.AppliedIndex != 0 || s.LeaderID != "" || len(s.Peers) != 0 {
			t.Fatalf("%s takes part: %+v", n.Name, s)
		}
		if a, err := n.Get(testkit.Context(t), "/health/ready"); err != nil || a.Status != 503 {
			t.Fatalf("%s: /health/ready %v, %v", n.Name, a, err)
		}
		return also()
	})
}

// A second process with the id of a live member and an empty directory is refused, and the
// member's address does not change.
func TestASecondNodeWithTheIDOfAMemberIsRefused(t *testing.T) {
	harness.Parallel(t)
	c := withIDs(t)
	impostor := c.AddNode()
	impostor.SetEnv("KONSUL_RAFT_NODE_ID", "n2")
	impostor.Start()
	outside(t, impostor, 4*time.Second, func() error { return nil })
	a, err := impostor.Post(testkit.Context(t), "/cluster/join", map[string]any{"join": []string{c.Nodes[0].HTTP}})
	if err != nil {
		t.Fatal(err)
	}
	if e := (*harness.APIError)(nil); a.Status != 409 || !errors.As(a.Err(), &e) || e.Code != "member_exists" {
		t.Errorf("the impostor is told to join: %v, want 409 member_exists", a.Err())
	}
	testkit.Until(t, "n2 to be healthy", func() bool {
		s, err := c.Nodes[0].Status(testkit.Context(t))
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(s.Peers, func(p harness.Peer) bool {
			if p.ID == "n2" && (p.Address != c.Nodes[1].Raft || p.APIAddress != c.Nodes[1].HTTP) {
				t.Fatalf("n2 is %+v", p)
			}
			return p.ID == "n2" && p.Healthy
		})
	})
	impostor.Kill9()
	mustPut(t, c.Nodes[1], "a", "1")
	c.SameDigest()
}
