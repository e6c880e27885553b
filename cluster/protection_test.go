package cluster_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

var (
	tokensOnly     = cluster.Protection{Tokens: true}
	encryptionOnly = cluster.Protection{Encryption: true}
	fullProtection = cluster.Protection{Tokens: true, Encryption: true}
)

// protectedCluster has nodes whose protection a test sets before each start.
type protectedCluster struct {
	*clustertest.Cluster
	next             cluster.Protection
	admitUnencrypted bool
}

func newProtected(t *testing.T) *protectedCluster {
	t.Helper()
	c := &protectedCluster{}
	c.Cluster = clustertest.New(t, clustertest.Options{Cluster: func(cfg *cluster.Config) {
		cfg.Protection, cfg.AdmitUnencrypted = c.next, c.admitUnencrypted
	}})
	return c
}

func startProtected(t *testing.T, p cluster.Protection) *protectedCluster {
	t.Helper()
	c := newProtected(t)
	c.restart(p, c.Nodes...)
	c.WaitVoters(3, c.Nodes...)
	return c
}

func (c *protectedCluster) restart(p cluster.Protection, nodes ...*clustertest.Node) {
	c.next = p
	for _, n := range nodes {
		n.Stop()
		n.Start()
	}
}

// requireOutside lets n try for a minute, and checks that it got nothing and says why.
func requireOutside(t *testing.T, n *clustertest.Node, why string) {
	t.Helper()
	time.Sleep(time.Minute)
	require.False(t, n.Store.HasState())
	require.Empty(t, n.Store.ClusterID())
	require.ErrorContains(t, n.Manager.Fault(), why)
}

func TestAWeakerNodeCannotJoin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startProtected(t, fullProtection)
		n := c.Add(0)
		c.restart(encryptionOnly, n)
		requireOutside(t, n, "acl.enabled")
		c.restart(tokensOnly, n)
		requireOutside(t, n, "persistence.encryption.key_file")
		require.Len(t, c.Leader().Store.Servers(), 3)

		c.restart(fullProtection, n)
		c.WaitVoters(4, c.Nodes...)
		require.NoError(t, n.Manager.Fault())
	})
}

func TestAnOperatorCannotAddAWeakerNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startProtected(t, tokensOnly)
		leader, n := c.Leader(), c.Add(0)
		n.Join = nil
		c.restart(cluster.Protection{}, n)
		_, err := n.Manager.SendJoin(testkit.Context(t), leader.API)
		require.ErrorContains(t, err, "acl.enabled")

		_, err = leader.Manager.Join(testkit.Context(t), cluster.JoinRequest{NodeID: n.ID(), Address: n.Raft})
		require.NoError(t, err, "an empty node is checked at its own join")
		n.Join = []string{leader.API}
		c.restart(cluster.Protection{}, n)
		requireOutside(t, n, "acl.enabled")
	})
}

func TestAnOperatorCannotAddAWeakerFormerMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startProtected(t, cluster.Protection{})
		former := c.Followers()[0]
		rest := []*clustertest.Node{c.Leader(), c.Followers()[1]}
		require.NoError(t, c.Leader().Manager.Leave(testkit.Context(t), former.ID()))
		c.restart(tokensOnly, rest...)
		c.WaitVoters(2, rest...)

		add := cluster.JoinRequest{NodeID: former.ID(), Address: former.Raft}
		_, err := c.Leader().Manager.Join(testkit.Context(t), add)
		require.ErrorContains(t, err, "acl.enabled")
		require.Len(t, c.Leader().Store.Servers(), 2)
	})
}

func TestAWipedMemberCannotReturnWeaker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startProtected(t, encryptionOnly)
		n := c.Followers()[0]
		require.NoError(t, c.Leader().Manager.Leave(testkit.Context(t), n.ID()))
		n.Stop()
		n.Wipe()
		c.restart(cluster.Protection{}, n)
		requireOutside(t, n, "persistence.encryption.key_file")
	})
}

func TestOneProtectedMemberKeepsWeakerNodesOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startProtected(t, cluster.Protection{})
		leader, strict := c.Leader(), c.Followers()[0]
		c.restart(tokensOnly, strict)
		c.WaitVoters(3, c.Nodes...)
		require.Same(t, leader, c.Leader())

		n := c.Add(0)
		n.Join = []string{leader.API}
		c.restart(cluster.Protection{}, n)
		requireOutside(t, n, strict.ID())

		c.restart(cluster.Protection{}, strict) // tokens are off on all members now
		c.WaitVoters(4, c.Nodes...)
	})
}

func TestANewNodeNeedsTheAuditLogAndTheExcludedPrefixes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		excluding := func(prefixes ...string) cluster.Protection {
			return cluster.Protection{Tokens: true, Encryption: true, Audit: true, HistoryExclude: prefixes}
		}
		c := startProtected(t, fullProtection)
		c.restart(excluding("db/password/", "secret/"), c.Followers()[0]) // members change one by one
		c.WaitVoters(3, c.Nodes...)

		n := c.Add(0)
		n.Join = []string{c.Leader().API}
		c.restart(fullProtection, n)
		requireOutside(t, n, "audit.file")
		c.restart(excluding("secret/a", "db/"), n)
		requireOutside(t, n, `start it with "secret/" in persistence.history_exclude;`)
		c.restart(excluding("secret/", "db/"), n)
		c.WaitVoters(4, c.Nodes...)
	})
}

func TestEncryptionIsTurnedOnAndOffByReplacingNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startProtected(t, cluster.Protection{})
		encrypted := c.Add(0)
		c.restart(encryptionOnly, encrypted)
		c.WaitVoters(4, c.Nodes...)

		plain := c.Add(0)
		c.restart(cluster.Protection{}, plain)
		requireOutside(t, plain, "persistence.encryption.key_file")

		c.admitUnencrypted = true
		c.restart(encryptionOnly, encrypted)
		c.WaitVoters(5, c.Nodes...)
	})
}

func TestNodesWithDifferentProtectionFormNoCluster(t *testing.T) {
	for name, p := range map[string]cluster.Protection{
		"tokens": tokensOnly, "encryption": encryptionOnly,
		"audit": {Audit: true}, "history": {HistoryExclude: []string{"secret/"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newProtected(t)
				c.restart(p, c.Nodes[:2]...)
				c.restart(cluster.Protection{}, c.Nodes[2])
				for _, n := range c.Nodes {
					requireOutside(t, n, "protect the data differently")
				}
				c.restart(p, c.Nodes[2])
				c.WaitVoters(3, c.Nodes...)
			})
		})
	}
}
