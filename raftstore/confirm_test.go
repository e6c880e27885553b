package raftstore_test

import (
	"context"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// recordMembers writes the member records of nodes, as package cluster does.
func recordMembers(t *testing.T, c *raftstoretest.Cluster, nodes ...*raftstoretest.Node) {
	t.Helper()
	for _, n := range nodes {
		record := &command.MemberSet{Id: n.ID, RaftAddress: n.Store.Addr(), Incarnation: n.Store.Incarnation()}
		_, err := c.Leader().Store.Apply(testkit.Context(t), raftstore.Own("test", record))
		require.NoError(t, err)
	}
}

// partitioned is a cluster whose leader, old, does not notice when it is deposed.
type partitioned struct {
	*raftstoretest.Cluster
	t     *testing.T
	old   *raftstoretest.Node
	walls *walls
}

// newPartitioned starts voters, of which the first patient ones have long timeouts.
func newPartitioned(t *testing.T, voters, patient int) *partitioned {
	t.Helper()
	p := &partitioned{t: t, walls: &walls{up: map[[2]string]bool{}, conns: map[[2]string][]net.Conn{}}}
	p.Cluster = raftstoretest.New(t, voters, func(i int, cfg *raftstore.Config) {
		if i < patient {
			cfg.Heartbeat = 30 * time.Second
		}
		cfg.Network = walledNetwork{wrap: p.walls.wrap(cfg.BindAddr)}
	})
	p.old = p.Nodes[0]
	p.MoveTo(p.old)
	recordMembers(t, p.Cluster, p.Nodes...)
	return p
}

// config returns the configuration of a further node.
func (p *partitioned) config(id string) raftstore.Config {
	cfg := raftstoretest.Config(p.t, id)
	cfg.BindAddr = bubble.Addr(p.t)
	cfg.Network = walledNetwork{wrap: p.walls.wrap(cfg.BindAddr)}
	return cfg
}

// startUnnoticed starts a node that reaches only the old leader, and so keeps the old term.
func (p *partitioned) startUnnoticed(n *raftstoretest.Node) {
	for _, other := range p.Up() {
		p.walls.set(other != p.old, n.Config.BindAddr, other.Store.Addr())
	}
	n.Start()
	require.Equal(p.t, p.old.Store.Term(), n.Store.Term(), "the test shows nothing")
}

// join adds a node without a vote.
func (p *partitioned) join(id string) *raftstoretest.Node {
	n := raftstoretest.Start(p.t, p.config(id))
	require.NoError(p.t, n.Store.SetClusterID(raftstoretest.ClusterID))
	recordMembers(p.t, p.Cluster, n)
	require.NoError(p.t, p.old.Store.AddNonvoter(testkit.Context(p.t), id, n.Store.Addr()))
	testkit.Eventually(p.t, id+" to catch up", n.Store.Readable)
	p.Nodes = append(p.Nodes, n)
	return n
}

// depose cuts the old leader and its companions off. It returns the index of a write of the others.
func (p *partitioned) depose(companions ...*raftstoretest.Node) uint64 {
	minority := append(companions, p.old)
	for _, in := range minority {
		for _, out := range p.Up() {
			if !slices.Contains(minority, out) {
				p.walls.set(true, in.Store.Addr(), out.Store.Addr())
				p.walls.set(true, out.Store.Addr(), in.Store.Addr())
			}
		}
	}
	return p.Leader(p.old).MustPut("k", "new")
}

// wantNoIndexBelow fails if the old leader gives a node a read index that lacks a write.
func (p *partitioned) wantNoIndexBelow(write uint64, asker *raftstoretest.Node) {
	p.t.Helper()
	require.True(p.t, p.old.Store.IsLeader(), "the old leader has stepped down: the test shows nothing")
	index, err := asker.Store.AskReadIndex(within(p.t, time.Second), p.old.Store)
	if err == nil {
		require.GreaterOrEqual(p.t, index, write, "the read index lacks an acknowledged write")
	}
	p.old.Stop() // before the others: it is slow to notice when it is alone
}

func TestAmongThreeVotersAFollowerConfirmsTheLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader, follower := c.Leader(), c.Followers()[0]
		require.False(t, leader.Store.IsConfirmedBy(follower.Store), "its directory is not known")
		recordMembers(t, c, c.Nodes...)
		leader.MustPut("k", "v")
		heartbeats := leader.Store.RoundsBegun()
		require.Equal(t, "v", follower.MustGet("k"))
		require.Equal(t, heartbeats, leader.Store.RoundsBegun())

		added := addNonvoter(t, c, "n4", nil)
		require.True(t, leader.Store.IsConfirmedBy(follower.Store))
		require.NoError(t, leader.Store.Promote(t.Context(), added.ID))
		require.False(t, leader.Store.IsConfirmedBy(follower.Store), "two of four voters")
		require.Equal(t, "v", follower.MustGet("k"))
	})
}

func TestAFollowerInALaterTermConfirmsNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 3, 1)
		write := p.depose()
		voter := p.Nodes[1]
		if voter.Store.IsLeader() {
			voter = p.Nodes[2]
		}
		p.walls.set(false, voter.Store.Addr(), p.old.Store.Addr())
		p.wantNoIndexBelow(write, voter)
	})
}

func TestOneOfFiveVotersConfirmsNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 5, 2)
		p.wantNoIndexBelow(p.depose(p.Nodes[1]), p.Nodes[1])
	})
}

func TestANonVoterConfirmsNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 3, 1)
		nonVoter := p.join("n4")
		p.wantNoIndexBelow(p.depose(nonVoter), nonVoter)
	})
}

// The replaced node still has the old term, while its successor has voted in a later one. Both
// advertise the same address, as two pods with one name do.
func TestAReplacedNodeConfirmsNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 3, 2)
		replaced := p.Nodes[1]
		replaced.Stop()
		require.NoError(t, p.old.Store.RemoveServer(t.Context(), replaced.ID))
		successor := p.join(replaced.ID)
		require.NoError(t, p.old.Store.Promote(t.Context(), successor.ID))
		bubble.Tick() // both voters get the promotion
		write := p.depose()
		replaced.Config.AdvertiseAddr = successor.Store.Addr()
		p.startUnnoticed(replaced)
		p.wantNoIndexBelow(write, replaced)
	})
}

// A member has moved with a copy of its directory, and the original comes back.
func TestTheOriginalOfACopyConfirmsNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 3, 1)
		original := p.Nodes[1]
		original.Stop()
		cfg := p.config(original.ID)
		require.NoError(t, os.CopyFS(cfg.DataDir, os.DirFS(original.Config.DataDir)))
		moved := raftstoretest.Start(t, cfg)
		p.Nodes = append(p.Nodes, moved)
		require.NoError(t, p.old.Store.AddNonvoter(t.Context(), moved.ID, moved.Store.Addr()))
		p.CheckEqual()
		write := p.depose()
		p.startUnnoticed(original)
		p.wantNoIndexBelow(write, original)
	})
}

// After a restart, no node knows what is committed until the leader commits an entry of its own.
func TestAFollowerConfirmsNoLeaderThatHasCommittedNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 2)
		recordMembers(t, c, c.Nodes...)
		write := c.Leader().MustPut("k", "v")
		for _, n := range c.Nodes {
			n.Stop()
		}
		for _, n := range c.Nodes {
			n.Start()
			defer n.Store.HangAppends()()
		}
		leads := func(n *raftstoretest.Node) bool { return n.Store.State() == "leader" }
		testkit.Until(t, "an election", func() bool { return slices.ContainsFunc(c.Nodes, leads) })
		elected := slices.IndexFunc(c.Nodes, leads)
		index, err := c.Nodes[1-elected].Store.AskReadIndex(t.Context(), c.Nodes[elected].Store)
		if err == nil {
			require.GreaterOrEqual(t, index, write, "the read index lacks an acknowledged write")
		}
	})
}

// The leader has voted for its successor, whose writes it need not know. The third node has missed
// the transfer, and its request has the old term.
func TestAFollowerConfirmsNoFormerLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		recordMembers(t, c, c.Nodes...)
		former, successor, third := c.Leader(), c.Followers()[0], c.Followers()[1]
		require.True(t, former.Store.IsConfirmedBy(third.Store))
		third.Isolate()
		c.MoveTo(successor)
		require.False(t, former.Store.IsConfirmedBy(third.Store), "a former leader counts as confirmed")
	})
}

// walledNetwork is the network of a node whose connections pass walls.
type walledNetwork struct {
	bubble.Network
	wrap peer.WrapFunc
}

func (n walledNetwork) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := n.Network.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	wrapped, err := n.wrap(conn, addr)
	if err != nil {
		_ = conn.Close()
	}
	return wrapped, err
}
