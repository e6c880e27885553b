package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

func peerOf(t *testing.T, through *clustertest.Node, id string) cluster.Peer {
	t.Helper()
	for _, p := range through.Manager.Peers(testkit.Context(t)) {
		if p.ID == id {
			return p
		}
	}
	return cluster.Peer{}
}

func TestANodeOfAnotherClusterIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.New(t, clustertest.Options{Nodes: 2})
		na, nb := c.Nodes[0], c.Nodes[1]
		for _, n := range c.Nodes { // each for itself
			n.Expect, n.Join = 1, nil
			n.Start()
			c.WaitVoters(1, n)
		}
		_, err := na.Manager.Join(testkit.Context(t), cluster.JoinRequest{
			NodeID:    nb.ID(),
			Address:   nb.Raft,
			ClusterID: nb.Store.ClusterID(),
		})
		if !errors.Is(err, raftstore.ErrWrongCluster) {
			t.Errorf("joining with another cluster's id: %v", err)
		}
		if _, err := nb.Manager.SendJoin(testkit.Context(t), na.API); !errors.Is(err, raftstore.ErrWrongCluster) {
			t.Errorf("making a node of another cluster join: %v", err)
		}
		if _, err := nb.Manager.SendJoin(testkit.Context(t), nb.API); cluster.Code(err) != "bad_request" {
			t.Errorf("joining oneself: %v", err)
		}
	})
}

func TestSendJoin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Nodes: 1})
		n := c.Add(0)
		n.Join = nil
		n.Start()
		for range 2 { // it may be repeated
			resp, err := n.Manager.SendJoin(testkit.Context(t), "http://"+c.Nodes[0].API+"/")
			if err != nil || resp.ClusterID != c.Nodes[0].Store.ClusterID() || resp.NodeID != n.ID() {
				t.Fatalf("join: %+v, %v", resp, err)
			}
		}
		c.WaitVoters(2, c.Nodes...)
		nonMember := c.Add(3)
		nonMember.Join = nil
		nonMember.Start()
		if _, err := nonMember.Manager.SendJoin(testkit.Context(t), nonMember.API); cluster.Code(err) != "bad_request" {
			t.Errorf("joining oneself: %v", err)
		}
		if _, err := n.Manager.SendJoin(testkit.Context(t), nonMember.API); !errors.Is(err, cluster.ErrNotFormed) {
			t.Errorf("joining a node without a cluster: %v", err)
		}
	})
}

func TestANodeThatShallNotVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Nodes: 1})
		first, n := c.Nodes[0], c.Add(0)
		n.Join = nil
		n.Start()
		req := cluster.JoinRequest{NodeID: n.ID(), Address: n.Raft, APIAddress: n.API, Voter: new(false)}
		if _, err := first.Manager.Join(testkit.Context(t), req); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Manager.SendJoin(testkit.Context(t), first.API); err != nil {
			t.Fatal(err)
		}
		index := first.MustPut("a", "1")
		testkit.Eventually(t, "the node to follow", func() error {
			if p := peerOf(t, first, n.ID()); !p.Healthy || p.AppliedIndex < index {
				return fmt.Errorf("%+v", p)
			}
			return nil
		})
		n.Stop()
		n.Start() // announcing itself again gives it no vote
		testkit.Consistently(t, time.Second, func() error {
			if p := peerOf(t, first, n.ID()); p.Voter {
				return errors.New("it votes")
			}
			return nil
		})
		if _, err := first.Manager.Transfer(testkit.Context(t), n.ID()); !errors.Is(err, cluster.ErrNotVoter) {
			t.Errorf("transfer to a node without a vote: %v", err)
		}
		req.Voter = new(true)
		if _, err := first.Manager.Join(testkit.Context(t), req); err != nil {
			t.Fatal(err)
		}
		c.WaitVoters(2, c.Nodes...)
		req.Voter = new(false)
		if _, err := first.Manager.Join(testkit.Context(t), req); err != nil {
			t.Fatal(err)
		}
		if p := peerOf(t, c.Leader(), n.ID()); p.Voter {
			t.Errorf("still votes: %+v", p)
		}
		own := cluster.JoinRequest{NodeID: first.ID(), Address: first.Raft, APIAddress: first.API, Voter: new(false)}
		if _, err := first.Manager.Join(testkit.Context(t), own); !errors.Is(err, cluster.ErrLastVoter) {
			t.Errorf("taking the last vote: %v", err)
		}
	})
}

func TestBadJoins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Nodes: 1})
		for _, r := range []cluster.JoinRequest{
			{Address: "127.0.0.1:1"}, {NodeID: "x"}, {NodeID: "x", Address: "127.0.0.1"},
			{NodeID: "x", Address: ":7000"},
			{NodeID: "x", Address: "0.0.0.0:7000"}, {NodeID: "x", Address: "[::]:7000"}, {NodeID: "x", Address: "h:0"},
			{NodeID: "x", Address: "h:1", APIAddress: "h"}, {NodeID: strings.ToUpper(c.Nodes[0].ID()), Address: "h:1"},
		} {
			if _, err := c.Nodes[0].Manager.Join(testkit.Context(t), r); cluster.Code(err) != "bad_request" {
				t.Errorf("%+v: %v", r, err)
			}
		}
		_, err := c.Nodes[0].Manager.Join(testkit.Context(t),
			cluster.JoinRequest{NodeID: "x", Address: c.Nodes[0].Raft})
		if !errors.Is(err, cluster.ErrAddressInUse) {
			t.Errorf("joining at the leader's address: %v", err)
		}
		if len(c.Nodes[0].Manager.Peers(testkit.Context(t))) != 1 {
			t.Error("a refused join left something behind")
		}
	})
}

func TestAnAddressOfALiveMemberIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		other := c.Followers()[0]
		req := cluster.JoinRequest{NodeID: "x", Address: other.Raft}
		if _, err := other.Manager.Join(testkit.Context(t), req); !errors.Is(err, cluster.ErrAddressInUse) {
			t.Errorf("joining at a live member's address: %v", err)
		}
		other.Stop() // silence is no proof that it is gone
		if _, err := c.Leader().Manager.Join(testkit.Context(t), req); !errors.Is(err, cluster.ErrAddressInUse) {
			t.Errorf("joining at a silent member's address: %v", err)
		}
	})
}

// A node whose data was lost comes back at the same addresses as a new node, which replaces the old
// one.
func TestAWipedNodeRejoinsUnderANewID(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		n := c.Followers()[0]
		id := n.ID()
		n.Stop()
		n.Wipe()
		n.Start()
		if n.ID() == id {
			t.Fatal("the id came back")
		}
		c.WaitVoters(3, c.Nodes...)
		c.Leader().MustPut("a", "1")
		if v, err := n.Value("a"); v != "1" || err != nil {
			t.Fatalf("read %q, %v", v, err)
		}
	})
}

func TestChangedAddressesAreAnnounced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		n := c.Followers()[0]
		n.Stop()
		n.Move()
		n.Join = nil // the members it knows are enough
		n.Start()
		id := n.ID()
		for _, through := range c.Nodes {
			testkit.Eventually(t, "the new addresses", func() error {
				if p := peerOf(t, through, id); p.Address != n.Raft || p.APIAddress != n.API || !p.Voter || !p.Healthy {
					return fmt.Errorf("%+v", p)
				}
				return nil
			})
		}
		c.WaitVoters(3, c.Nodes...)
	})
}

// A node that gets its state as a snapshot is promoted after that.
func TestAJoinerThatNeedsASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{
			Nodes: 1,
			Store: func(sc *raftstore.Config) { sc.TrailingLogs = 1 },
		})
		var keys []string
		for i := range 300 {
			keys = append(keys, fmt.Sprint("k", i))
			c.Nodes[0].MustPut(keys[i], keys[i])
		}
		if _, err := c.Nodes[0].Manager.TakeSnapshot(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		n := c.Add(0)
		n.Start()
		c.WaitVoters(2, c.Nodes...)
		slices.Reverse(keys)
		wantAll(t, n, keys[:10])
	})
}

// A process with a copy of a running member's data directory does not replace that member.
func TestACopyDoesNotReplaceAMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		for _, n := range c.Nodes {
			req := cluster.JoinRequest{
				NodeID:      n.ID(),
				Address:     "127.0.0.1:1",
				APIAddress:  "127.0.0.1:2",
				Incarnation: n.Store.Incarnation(),
				Rejoin:      true,
				Format:      logformat.Newest,
			}
			_, err := c.Nodes[0].Manager.Join(testkit.Context(t), req)
			if !errors.Is(err, cluster.ErrMemberExists) || !strings.Contains(err.Error(), n.Raft) {
				t.Errorf("a copy of %s joined: %v", n.ID(), err)
			}
			if p := peerOf(t, c.Nodes[0], n.ID()); p.Address != n.Raft {
				t.Errorf("%s is at %s now", n.ID(), p.Address)
			}
		}
	})
}

func TestASingleNodeMoves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{Nodes: 1})
		n := c.Nodes[0]
		n.MustPut("a", "1")
		n.Stop()
		n.Move()
		n.Start()
		testkit.Eventually(t, "the new addresses", func() error {
			if p := peerOf(t, n, n.ID()); p.Address != n.Raft || p.APIAddress != n.API {
				return fmt.Errorf("%+v", p)
			}
			return nil
		})
		n.MustPut("a", "2")
	})
}

// Machines that exchange their addresses stay members, both of them.
func TestTwoMembersExchangeAddresses(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		f := c.Followers()
		a, b := f[0], f[1]
		ids := []string{a.ID(), b.ID()}
		for _, n := range f {
			n.Stop()
		}
		a.Raft, b.Raft = b.Raft, a.Raft
		for _, n := range f {
			n.Start()
		}
		for i, n := range f {
			testkit.Eventually(t, "the new address", func() error {
				if p := peerOf(t, c.Leader(), ids[i]); p.Address != n.Raft || !p.Voter || !p.Healthy {
					return fmt.Errorf("%+v", p)
				}
				return nil
			})
		}
		c.WaitVoters(3, c.Nodes...)
	})
}
