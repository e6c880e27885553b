// Package clustertest runs clusters in one process: real stores and their managers, and the part of
// the HTTP API that nodes need to form a cluster. Like raftstoretest, it works best in bubble.Test.
//
// This package is not meant for other modules: its API may change in any release.
package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// Options of a cluster. The defaults are in parentheses.
type Options struct {
	// Nodes is the number of nodes (3).
	Nodes int
	// Expect is the nodes' bootstrap_expect (Nodes).
	Expect int
	// Store and Cluster change a node's configuration before each start.
	Store   func(*raftstore.Config)
	Cluster func(*cluster.Config)
	// Server changes the server of a node's API. With a TLSConfig it serves HTTPS.
	Server func(*http.Server)
	// Log is the lowest level at which the nodes log (off).
	Log hclog.Level
}

// Cluster is a set of nodes that know each other's API addresses.
type Cluster struct {
	T     testing.TB
	Nodes []*Node
	opts  Options
}

// New returns a cluster with no node started. The nodes stop at the end of the test.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	if o.Expect == 0 {
		o.Expect = o.Nodes
	}
	if o.Log == hclog.NoLevel {
		o.Log = hclog.Off
	}
	c := &Cluster{T: t, opts: o}
	for range o.Nodes {
		c.Add(o.Expect)
	}
	for _, n := range c.Nodes {
		n.Join = c.APIs()
	}
	return c
}

// Started returns a cluster with every node started and joined.
func Started(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := New(t, o)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitVoters(len(c.Nodes), c.Nodes...)
	return c
}

// Add adds a node, which is not started and will join through the others.
func (c *Cluster) Add(expect int) *Node {
	c.T.Helper()
	n := &Node{
		t:      c.T,
		opts:   c.opts,
		Dir:    filepath.Join(c.T.TempDir(), "data"),
		API:    bubble.Addr(c.T),
		Raft:   bubble.Addr(c.T),
		Expect: expect,
		Join:   c.APIs(),
	}
	c.Nodes = append(c.Nodes, n)
	c.T.Cleanup(n.Stop)
	return n
}

// APIs returns the API addresses of all nodes.
func (c *Cluster) APIs() []string {
	var out []string
	for _, n := range c.Nodes {
		out = append(out, n.API)
	}
	return out
}

// WaitVoters waits until all nodes see exactly this number of members, all of them voters, the same
// leader and the same cluster id.
func (c *Cluster) WaitVoters(voters int, nodes ...*Node) {
	c.T.Helper()
	testkit.Eventually(c.T, fmt.Sprintf("%d voters", voters), func() error {
		first := nodes[0].Manager.Status(context.Background())
		for _, n := range nodes {
			s := n.Manager.Status(context.Background())
			have := 0
			for _, p := range s.Peers {
				if p.Voter && p.Healthy && !p.Behind && !p.Stalled && p.APIAddress != "" {
					have++
				}
			}
			switch {
			case have != voters || len(s.Peers) != voters:
				return fmt.Errorf("%s sees %+v", s.NodeID, s.Peers)
			case s.LeaderID == "" || s.LeaderID != first.LeaderID:
				return fmt.Errorf("%s sees the leader %q, %s sees %q",
					s.NodeID, s.LeaderID, first.NodeID, first.LeaderID)
			case s.ClusterID == "" || s.ClusterID != first.ClusterID:
				return fmt.Errorf("%s is in %q, %s in %q", s.NodeID, s.ClusterID, first.NodeID, first.ClusterID)
			}
		}
		return nil
	})
}

// WaitLeader waits until the nodes see the same leader, which is one of them.
func (c *Cluster) WaitLeader(nodes ...*Node) {
	c.T.Helper()
	testkit.Eventually(c.T, "the same leader", func() error {
		lead := false
		first, _, _ := nodes[0].Store.Leader()
		for _, n := range nodes {
			id, _, ok := n.Store.Leader()
			if !ok || id != first {
				return fmt.Errorf("%s sees the leader %q", n.ID(), id)
			}
			lead = lead || n.Store.IsLeader()
		}
		if !lead {
			return errors.New("none of them leads")
		}
		return nil
	})
}

// Leader waits for a running node that leads.
func (c *Cluster) Leader() *Node {
	c.T.Helper()
	var leader *Node
	testkit.Eventually(c.T, "a leader", func() error {
		bubble.Tick() // an election or a transfer in progress ends
		for _, n := range c.Nodes {
			if n.Store != nil && n.Store.IsLeader() && !n.Store.Removed() {
				leader = n
				return nil
			}
		}
		return errors.New("no node leads")
	})
	return leader
}

// Followers returns the running nodes that do not lead.
func (c *Cluster) Followers() []*Node {
	c.T.Helper()
	leader := c.Leader()
	var out []*Node
	for _, n := range c.Nodes {
		if n != leader && n.Store != nil {
			out = append(out, n)
		}
	}
	return out
}

// clear removes a data directory.
func clear(t testing.TB, dir string) {
	t.Helper()
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
}
