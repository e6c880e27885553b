package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// Three nodes with real sockets, files and timers keep their data through the usual operations. A
// busy machine can cause an election at any time, so each change is repeated until it succeeds.
func TestTheLifeOfACluster(t *testing.T) {
	t.Parallel()
	c := &testCluster{t: t}
	for range 3 {
		c.join()
	}

	t.Log("a write through a follower")
	c.put(c.follower(), "a", "1")
	c.requireKeys("a=1")

	t.Log("a backup")
	var backup bytes.Buffer
	testkit.Eventually(t, "the backup", func() error {
		backup.Reset()
		return c.follower().client("").Backups().Download(t.Context(), &backup, client.BackupOptions{})
	})

	t.Log("the loss of the leader")
	lost := c.leader()
	c.halt(lost)
	c.requireKeys("a=1")
	c.put(c.follower(), "a", "2")
	c.put(c.leader(), "b", "2")
	c.requireKeys("a=2", "b=2")

	t.Log("a new node replaces the lost one")
	c.leave(lost)
	c.join()
	c.requireKeys("a=2", "b=2")

	t.Log("a restore")
	testkit.Eventually(t, "the restore", func() error {
		_, err := c.follower().client("").Backups().RestoreFrom(t.Context(), bytes.NewReader(backup.Bytes()),
			client.RestoreOptions{})
		return err
	})
	c.requireKeys("a=1")

	t.Log("the running leader leaves")
	c.leave(c.leader())
	c.put(c.follower(), "c", "3")
	c.requireKeys("a=1", "c=3")
}

// testCluster has the running members of a cluster.
type testCluster struct {
	t     *testing.T
	nodes []*testNode
}

// join starts a node and waits until it votes. The first node forms the cluster.
func (c *testCluster) join() {
	c.t.Helper()
	args := []string{"--data-dir=" + c.t.TempDir(), "--port=" + testkit.Port(c.t)}
	if len(c.nodes) > 0 {
		args = append(args, "--join="+c.nodes[0].Addr())
	}
	n := start(c.t, nil, args...)
	c.t.Cleanup(func() { c.halt(n) })
	c.nodes = append(c.nodes, n)
	testkit.Eventually(c.t, "the vote of the new node", c.checkMembers)
}

// leave removes a node from the cluster.
func (c *testCluster) leave(n *testNode) {
	c.t.Helper()
	c.forget(n)
	operator := c.nodes[0].client("").Cluster()
	testkit.Eventually(c.t, "the removal of the node", func() error {
		err := operator.Leave(c.t.Context(), n.NodeID())
		if errors.Is(err, client.ErrNotFound) { // an earlier attempt has removed it
			return nil
		}
		return err
	})
	testkit.Eventually(c.t, "the remaining members", c.checkMembers)
}

// halt stops a node without time to transfer its leadership.
func (c *testCluster) halt(n *testNode) {
	c.t.Helper()
	c.forget(n)
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	require.NoError(c.t, n.Shutdown(ended))
}

func (c *testCluster) forget(n *testNode) {
	c.nodes = slices.DeleteFunc(c.nodes, func(other *testNode) bool { return other == n })
}

// checkMembers returns an error unless the members are exactly c.nodes, and all of them vote.
func (c *testCluster) checkMembers() error {
	peers, err := c.leader().Client().Cluster().Peers(c.t.Context())
	if err != nil {
		return err
	}
	if len(peers) != len(c.nodes) {
		return fmt.Errorf("want %d members: %+v", len(c.nodes), peers)
	}
	for _, n := range c.nodes {
		votes := func(p client.Peer) bool { return p.ID == n.NodeID() && p.Voter }
		if !slices.ContainsFunc(peers, votes) {
			return fmt.Errorf("%s does not vote: %+v", n.NodeID(), peers)
		}
	}
	return nil
}

func (c *testCluster) leader() *testNode {
	c.t.Helper()
	var i int
	testkit.Until(c.t, "a leader", func() bool {
		i = slices.IndexFunc(c.nodes, (*testNode).IsLeader)
		return i >= 0
	})
	return c.nodes[i]
}

func (c *testCluster) follower() *testNode {
	c.t.Helper()
	if c.nodes[0] == c.leader() {
		return c.nodes[1]
	}
	return c.nodes[0]
}

// put writes through a node. The idempotency key lets the client repeat the write.
func (c *testCluster) put(n *testNode, key, value string) {
	c.t.Helper()
	_, err := n.client("").Put(c.t.Context(), key, []byte(value), client.IdempotencyKey(key+value))
	require.NoError(c.t, err)
}

// requireKeys checks all keys on every node. It does not poll, because reads are linearizable.
func (c *testCluster) requireKeys(want ...string) {
	c.t.Helper()
	for _, n := range c.nodes {
		var got []string
		for entry, err := range n.client("").List(c.t.Context(), client.ListOptions{}) {
			require.NoError(c.t, err)
			got = append(got, entry.Key+"="+string(entry.Value))
		}
		require.Equal(c.t, want, got, "on node %s", n.NodeID())
	}
}
