package harness

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// Status is GET /cluster/status.
type Status struct {
	ClusterID    string `json:"cluster_id"`
	NodeID       string `json:"node_id"`
	State        string `json:"state"`
	LeaderID     string `json:"leader_id"`
	LeaderAddr   string `json:"leader_addr"`
	Term         uint64 `json:"term"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`
	Peers        []Peer `json:"peers"`
}

// Peer is one member in /cluster/status and /cluster/peers.
type Peer struct {
	ID         string `json:"id"`
	Address    string `json:"address"`
	APIAddress string `json:"api_address"`
	Voter      bool   `json:"voter"`
	Leader     bool   `json:"leader"`
	Healthy    bool   `json:"healthy"`
}

// Status returns the node's view of the cluster.
func (n *Node) Status(ctx context.Context) (Status, error) {
	var s Status
	err := n.call(ctx, &s, "GET", "/cluster/status", nil)
	return s, err
}

// ID returns the node's Raft id.
func (n *Node) ID() string {
	n.t.Helper()
	var id string
	testkit.Eventually(n.t, n.Name+" to report its id", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		s, err := n.Status(ctx)
		id = s.NodeID
		if err == nil && id == "" {
			err = errors.New("empty node_id")
		}
		return err
	})
	return id
}

// Leader waits until a running node reports itself as the leader and a majority of the running
// nodes agrees. It returns that node.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	var leader *Node
	testkit.Eventually(c.t, "a leader", func() (err error) {
		leader, err = c.TryLeader()
		return err
	})
	return leader
}

// TryLeader checks once for the leader. Paused nodes do not respond and are not counted.
func (c *Cluster) TryLeader() (*Node, error) {
	votes, self := map[string]int{}, map[string]*Node{}
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		s, err := n.Status(ctx)
		cancel()
		if err != nil {
			continue
		}
		votes[s.LeaderID]++
		if strings.EqualFold(s.State, "leader") {
			self[s.NodeID] = n
		}
	}
	for id, n := range self {
		if 2*votes[id] > len(c.Nodes) {
			return n, nil
		}
	}
	return nil, fmt.Errorf("no leader: votes %v", votes)
}

// Digest is GET /cluster/digest.
type Digest struct {
	Index   uint64 `json:"index"`
	Digest  string `json:"digest"`
	Records uint64 `json:"records"`
}

// Digest returns the digest of the node's state at an index (0: its newest).
func (n *Node) Digest(ctx context.Context, at uint64) (Digest, error) {
	target := "/cluster/digest"
	if at > 0 {
		target += "?at=" + strconv.FormatUint(at, 10)
	}
	var d Digest
	err := n.call(ctx, &d, "GET", target, nil)
	return d, err
}

// SameDigest fails the test unless all running nodes have the same state at the newest index of
// any of them. It returns that digest.
func (c *Cluster) SameDigest() Digest {
	c.t.Helper()
	d, err := c.TrySameDigest()
	if err != nil {
		c.t.Fatal(err)
	}
	return d
}

// TrySameDigest is SameDigest for a caller that handles the error.
func (c *Cluster) TrySameDigest() (Digest, error) {
	// A digest needs a recent index. Under load, a node's GC watermark can pass it while others are
	// asked.
	for attempt := 1; ; attempt++ {
		d, err := c.compareDigests()
		refusal, ok := errors.AsType[*APIError](err)
		if !ok || refusal.Code != "compacted" || attempt == 5 {
			return d, err
		}
	}
}

func (c *Cluster) compareDigests() (Digest, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	var at uint64
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		if err := n.waitReadable(ctx); err != nil {
			return Digest{}, fmt.Errorf("%s: %w", n.Name, err)
		}
		s, err := n.Status(ctx)
		if err != nil {
			return Digest{}, fmt.Errorf("%s: %w", n.Name, err)
		}
		at = max(at, s.AppliedIndex)
	}
	var first Digest
	var from string
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		d, err := n.Digest(ctx, at)
		switch {
		case err != nil:
			return d, fmt.Errorf("%s: %w", n.Name, err)
		case d.Digest == "" || d.Index != at:
			return d, fmt.Errorf("%s: digest at %d: got %+v", n.Name, at, d)
		case first.Digest == "":
			first, from = d, n.Name
		case d != first:
			return d, fmt.Errorf("the states differ at index %d: %s %+v, %s %+v", at, from, first, n.Name, d)
		}
	}
	return first, nil
}
