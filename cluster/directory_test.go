package cluster_test

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/offline"
)

// named gives each node a configured id, which stays the same when its directory is cleared.
func named(also map[string]string) func(*raftstore.Config) {
	return func(sc *raftstore.Config) {
		_, port, _ := net.SplitHostPort(sc.BindAddr)
		sc.NodeID = "n" + port
		if also[sc.BindAddr] != "" {
			sc.NodeID = also[sc.BindAddr]
		}
	}
}

// staysOut waits until the node reports that its directory is not the member's.
func staysOut(t *testing.T, n *clustertest.Node) {
	t.Helper()
	testkit.Eventually(t, "the node to report its new directory", func() error {
		if n.Store.HasState() || n.Store.ClusterID() != "" {
			t.Fatalf("%s took part: cluster id %q", n.ID(), n.Store.ClusterID())
		}
		if err := n.Manager.Fault(); !errors.Is(err, cluster.ErrMemberExists) {
			return fmt.Errorf("trouble %w", err)
		}
		return nil
	})
}

// Writes that n2 and n3 acknowledged while n1 was down must not be lost because n2 comes back with
// an empty directory and votes for n1.
func TestAWipedVoterIsNotCountedAgain(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Store: named(nil)})
		n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		id := n2.ID()
		n1.Stop()
		c.WaitLeader(n2, n3)
		var keys []string
		for i := range 20 {
			keys = append(keys, fmt.Sprint("k", i))
			n3.MustPut(keys[i], keys[i])
		}
		n2.Stop()
		n3.Stop()
		n2.Wipe()
		n2.Start()
		n1.Start()
		staysOut(t, n2)
		if _, _, led := n1.Store.Leader(); led {
			t.Fatal("one of three voters has a leader")
		}
		n3.Start()
		c.WaitLeader(n1, n3)
		wantAll(t, n1, keys)
		staysOut(t, n2)
		if _, err := n2.Manager.SendJoin(testkit.Context(t), n1.API); !errors.Is(err, cluster.ErrMemberExists) {
			t.Errorf("told to join: %v", err)
		}
		if err := n1.Manager.Leave(testkit.Context(t), id); err != nil {
			t.Fatal(err)
		}
		c.WaitVoters(3, c.Nodes...)
		wantAll(t, n2, keys)
		if err := n2.Manager.Fault(); err != nil {
			t.Errorf("still in trouble: %v", err)
		}
		// The first configuration of the cluster has the id of the cleared directory.
		for _, n := range c.Nodes {
			n.Stop()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitVoters(3, c.Nodes...)
	})
}

func TestAnImpostorChangesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		also := map[string]string{}
		c := clustertest.Started(t, clustertest.Options{Store: named(also)})
		real := c.Followers()[0]
		impostor := c.Add(0)
		also[impostor.Raft] = real.ID()
		impostor.Start()
		staysOut(t, impostor)
		testkit.Consistently(t, time.Second, func() error {
			for _, n := range c.Nodes[:3] {
				if p := peerOf(t, n, real.ID()); p.Address != real.Raft || p.APIAddress != real.API || !p.Voter {
					return fmt.Errorf("%s sees %+v", n.ID(), p)
				}
			}
			return nil
		})
		impostor.Stop()
		c.WaitVoters(3, c.Nodes[:3]...)
	})
}

// The old directory of a node comes back after a new one has replaced it.
func TestADirectoryWhosePlaceIsTakenIsRemoved(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		also := map[string]string{}
		c := clustertest.Started(t, clustertest.Options{Store: named(also)})
		old := c.Followers()[0]
		id := old.ID()
		old.Stop()
		if err := c.Leader().Manager.Leave(testkit.Context(t), id); err != nil {
			t.Fatal(err)
		}
		next := c.Add(0)
		also[next.Raft] = id
		next.Start()
		rest := append([]*clustertest.Node{c.Leader()}, c.Followers()...)
		c.WaitVoters(3, rest...)
		old.Start()
		testkit.Eventually(t, "the old directory to be refused", func() error {
			if !old.Store.Removed() {
				return errors.New("it does not know")
			}
			return nil
		})
		c.WaitVoters(3, rest...)
		if p := peerOf(t, c.Leader(), id); p.Address != next.Raft {
			t.Errorf("%+v", p)
		}
	})
}

func TestANodeWithStateAtTheAddressesOfAnotherCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.New(t, clustertest.Options{Nodes: 2})
		other, n := c.Nodes[0], c.Nodes[1]
		for _, n := range c.Nodes { // each for itself
			n.Expect, n.Join = 1, nil
			n.Start()
			c.WaitVoters(1, n)
		}
		n.MustPut("a", "1")
		n.Stop()
		n.Join = []string{other.API}
		n.Start()
		testkit.Eventually(t, "the node to notice", func() error {
			if err := n.Manager.Fault(); !errors.Is(err, raftstore.ErrWrongCluster) {
				return fmt.Errorf("trouble %w", err)
			}
			return nil
		})
		if v, err := n.Value("a"); v != "1" || err != nil {
			t.Errorf("read %q, %v", v, err)
		}
		n.Stop()
		n.Join = []string{n.API}
		n.Start()
		c.WaitVoters(1, n)
		if err := n.Manager.Fault(); err != nil {
			t.Errorf("trouble %v", err)
		}
	})
}

// The directory of a removed node is recovered as a cluster of its own, as in the repair of a
// diverged node. Its first election takes long enough for an announcement to the former members.
func TestARecoveredNodeDoesNotAskItsFormerCluster(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		configs, recovered := map[string]raftstore.Config{}, false
		c := clustertest.Started(t, clustertest.Options{Store: func(sc *raftstore.Config) {
			if recovered {
				sc.Heartbeat, sc.Election = 4*time.Second, 4*time.Second
			}
			configs[sc.DataDir] = *sc
		}})
		n := c.Followers()[0]
		id := n.ID()
		n.MustPut("k", "k")
		wantAll(t, n, []string{"k"})
		n.Stop()
		require.NoError(t, c.Leader().Manager.Leave(t.Context(), id))
		_, err := offline.Recover(t.Context(), configs[n.Dir], n.Raft, "", func(offline.Recovery) error { return nil })
		require.NoError(t, err)
		recovered = true
		n.Start()
		testkit.Until(t, "the election", func() bool { return n.Store.IsLeader() || n.Store.Removed() })
		wantAll(t, n, []string{"k"})
	})
}
