//go:build e2e

package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/freeport"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// Three nodes with the same configuration, started in any order and with any delay, form one
// cluster with one id and three voters.
func TestThreeNodesFormOneClusterInAnyOrder(t *testing.T) {
	harness.Parallel(t)
	for round := range testkit.Size(2, 6) {
		order := rand.Perm(3)
		t.Run(fmt.Sprint("order ", order), func(t *testing.T) {
			harness.Parallel(t)
			c := harness.New(t, harness.Options{Nodes: 3})
			for i, n := range order {
				if i > 0 {
					harness.Hold(t.Context(), time.Duration(rand.IntN(800*round+1))*time.Millisecond)
				}
				c.Nodes[n].Start()
			}
			c.WaitReady(testkit.Timeout)
			oneCluster(t, c)
		})
	}
}

func oneCluster(t *testing.T, c *harness.Cluster) {
	t.Helper()
	ids := map[string]bool{}
	for _, n := range c.Nodes {
		testkit.Eventually(t, n.Name+" to see three voters and the leader", func() error {
			s, err := n.Status(testkit.Context(t))
			if err != nil {
				return err
			}
			voters := 0
			for _, p := range s.Peers {
				if p.Voter {
					voters++
				}
			}
			if len(s.Peers) != 3 || voters != 3 || s.LeaderID != c.Leader().ID() || s.ClusterID == "" {
				return fmt.Errorf("status %+v", s)
			}
			ids[s.ClusterID] = true
			return nil
		})
	}
	if len(ids) != 1 {
		t.Fatalf("cluster ids %v", ids)
	}
}

// Answers name the index, the node and the leader, and the index never decreases.
func TestAnswersCarryTheirIndexNodeAndLeader(t *testing.T) {
	harness.Parallel(t)
	c := stable(t)
	leader := c.Leader().ID()
	var last uint64
	for i := range 30 {
		n := c.Nodes[i%3]
		index := mustPut(t, n, "h", "v")
		a, err := n.Get(testkit.Context(t), "/kv/h")
		if err != nil {
			t.Fatal(err)
		}
		if a.Index() < index || a.Index() < last {
			t.Fatalf("%s: X-Konsul-Index %d after a write at %d and an answer at %d", n.Name, a.Index(), index, last)
		}
		last = a.Index()
		if got := a.Header.Get("X-Konsul-Node"); got != n.ID() {
			t.Fatalf("X-Konsul-Node %q, want %q", got, n.ID())
		}
		if got := a.Header.Get("X-Konsul-Leader"); got != leader {
			t.Fatalf("X-Konsul-Leader %q, want %q", got, leader)
		}
		a, err = n.Get(testkit.Context(t), "/kv/h?consistency=stale")
		if err != nil {
			t.Fatal(err)
		}
		if a.Header.Get("X-Konsul-Staleness-Ms") == "" {
			t.Fatal("a stale read without X-Konsul-Staleness-Ms")
		}
	}
}

// A single node that is killed repeatedly keeps every acknowledged write.
func TestASingleNodeKeepsEverything(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	load := c.StartWriters("single", 8, 200)
	n := c.Nodes[0]
	for range testkit.Size(3, 8) {
		load.Run(t, time.Second)
		n.Restart()
		n.WaitReady(testkit.Timeout)
	}
	load.Stop()
	load.NoWrongErrors(t)
	c.Verify(t, load.Ledger)
}

// `konsul` without settings in an empty directory, as `make run` starts it, is durable. It uses
// the default ports, so they must be free on the machine.
func TestBareKonsulIsDurable(t *testing.T) {
	c := harness.New(t, harness.Options{Nodes: 1})
	n := c.Nodes[0]
	for _, name := range []string{
		"KONSUL_HOST", "KONSUL_PORT", "KONSUL_RAFT_BIND_ADDR", "KONSUL_DNS_ADDR", "KONSUL_DATA_DIR",
	} {
		n.SetEnv(name, "")
	}
	if err := freeport.Check("127.0.0.1:8500"); err != nil {
		t.Fatal(err)
	}
	n.Client = harness.NewClient("127.0.0.1:8500")
	n.Start()
	n.WaitReady(testkit.Timeout)
	index := mustPut(t, n, "a", "1")
	n.Restart()
	n.WaitReady(testkit.Timeout)
	if err := wantValue(n, "a", "1", index); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(n.Dir + "/data")
	if err != nil {
		t.Fatal(err)
	}
	if info.Mode().Perm() != 0o700 {
		t.Errorf("mode of ./data is %o, want 700", info.Mode().Perm())
	}
	n.Stop()
	n.Start()
	n.WaitReady(testkit.Timeout)
	if err := wantValue(n, "a", "1", index); err != nil {
		t.Fatal(err)
	}
}
