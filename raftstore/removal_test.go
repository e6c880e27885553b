package raftstore_test

import (
	"context"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// addVoter starts a node and makes it a voter of c.
func addVoter(t *testing.T, c *raftstoretest.Cluster, id string) *raftstoretest.Node {
	t.Helper()
	leader, n := c.Leader(), joiner(t, id, raftstoretest.ClusterID)
	require.NoError(t, leader.Store.AddNonvoter(t.Context(), id, n.Store.Addr()))
	testkit.Eventually(t, id+" to catch up", n.Store.Readable)
	require.NoError(t, leader.Store.Promote(t.Context(), id))
	c.Nodes = append(c.Nodes, n)
	return n
}

// afterRestore is a logger that calls fn when the state machine has published a snapshot, and Raft
// still has the configuration from before it.
func afterRestore(fn func()) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Mutex: hclog.NoopLocker{},
		Exclude: func(_ hclog.Level, msg string, _ ...any) bool {
			if strings.HasPrefix(msg, "restored snapshot") {
				fn()
			}
			return true
		},
	})
}

// The first node of a cluster gets a new disk. The snapshot that it receives has it as the only
// member, and it loses contact before the later entries arrive.
func TestAJoinerDoesNotLeadByAnOldConfiguration(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		first := c.Leader()
		require.NoError(t, first.Store.CutLog(t.Context()))
		others := []*raftstoretest.Node{addVoter(t, c, "n2"), addVoter(t, c, "n3")}
		c.MoveTo(others[0])
		require.NoError(t, c.Leader().Store.RemoveServer(t.Context(), first.ID))
		first.Stop()
		c.Leader().MustPut("k", "v")

		require.NoError(t, os.RemoveAll(first.Config.DataDir))
		logger := first.Config.Logger
		first.Config.Logger = afterRestore(first.Isolate)
		first.Start()
		require.NoError(t, first.Store.SetClusterID(raftstoretest.ClusterID))
		require.NoError(t, c.Leader().Store.AddNonvoter(t.Context(), first.ID, first.Store.Addr()))
		require.NoError(t, first.Store.DB().WaitPublished(t.Context(), 1))
		bubble.Tick()
		first.Stop()
		first.Config.Logger = logger
		first.Start()
		term := first.Store.Term()
		time.Sleep(5 * time.Second)
		elections := first.Store.Term() - term
		_, early := first.Get("k", raftstore.ReadOptions{Consistency: raftstore.Stale})

		first.Rejoin()
		time.Sleep(5 * time.Second)
		for _, n := range c.Nodes {
			require.False(t, n.Store.Removed(), n.ID)
		}
		require.ErrorIs(t, early, raftstore.ErrNotReady)
		require.EqualValues(t, 1, elections)
		testkit.Eventually(t, "the joiner to catch up", first.Store.Readable)
		require.Equal(t, "v", first.MustGet("k"))
		testkit.Until(t, "the configured timeouts", func() bool {
			return first.Store.Raft().ReloadableConfig().HeartbeatTimeout == first.Config.Heartbeat
		})
	})
}

// A member that joined while a follower was down asks it at the end of the follower's snapshot.
func TestAFollowerWithAnOldConfigurationRemovesNoMember(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		behind := c.Followers()[0]
		behind.Stop()
		c.Leader().MustPut("k", "v") // the leader repeats this message, so it has no configuration
		bubble.Tick()
		added := addVoter(t, c, "n4")
		require.NoError(t, c.Leader().Store.CutLog(t.Context()))

		asked := make(chan struct{})
		behind.Config.Logger = afterRestore(func() {
			added.Store.AskOthers()
			close(asked)
		})
		behind.Start()
		<-asked
		require.False(t, added.Store.Removed())
	})
}

// A member gets an empty data directory, and joins again. It receives configurations with its
// predecessor as a voter, then one without its id, and then its own.
func TestAJoinerIsNotRemovedByOldConfigurations(t *testing.T) {
	testkit.Long(t)
	for _, from := range []string{"log", "snapshot"} {
		t.Run(from, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) { cfg.MaxAppendEntries = 1 })
				leader, n := c.Leader(), c.Followers()[0]
				if from == "snapshot" {
					require.NoError(t, leader.Store.CutLog(t.Context()))
				}
				n.Stop()
				require.NoError(t, leader.Store.RemoveServer(t.Context(), n.ID))
				removal := leader.Store.AppliedIndex()
				leader.MustPut("k", "v")
				require.NoError(t, os.RemoveAll(n.Config.DataDir))

				// The node loses contact when it has the entry with the removal, and none after it.
				n.Start()
				store := n.Store
				store.GateSync(func() {
					if store.Raft().LastIndex() >= removal {
						n.Isolate()
					}
				})
				require.NoError(t, store.SetClusterID(raftstoretest.ClusterID))
				require.NoError(t, leader.Store.AddNonvoter(t.Context(), n.ID, store.Addr()))
				require.NoError(t, store.DB().WaitPublished(t.Context(), removal))
				bubble.Tick()
				require.False(t, store.Removed())
				n.Stop()
				n.Start()
				require.False(t, n.Store.Removed())

				n.Rejoin()
				testkit.Eventually(t, "the joiner to catch up", n.Store.Readable)
				require.Equal(t, "v", n.MustGet("k"))
				require.False(t, n.Store.Votes())

				require.NoError(t, leader.Store.RemoveServer(t.Context(), n.ID))
				testkit.Until(t, "the real removal", n.Store.Removed)
			})
		})
	}
}

// A node has the role of a snapshot before readers see its state. With its former vote it would be
// ready for a moment.
func TestTheRoleChangesBeforeTheStateIsPublished(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		var n *raftstoretest.Node
		votes := make(chan bool, 1)
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			cfg.Logger = afterRestore(func() { votes <- n.Store.Votes() })
		})
		leader := c.Leader()
		n = c.Followers()[0]
		n.Isolate()
		leader.MustPut("k", "v") // the leader repeats this message, so it has no configuration
		bubble.Tick()
		require.NoError(t, leader.Store.Demote(t.Context(), n.ID))
		leader.MustPut("k", "w")
		leader.MustPut("k", "x")
		require.NoError(t, leader.Store.CutLog(t.Context()))
		n.Rejoin()
		testkit.Until(t, "the snapshot", func() bool { return len(votes) > 0 })
		require.False(t, <-votes)
	})
}

// A node gets the notification of its removal before it applies an older configuration. The entry
// with the removal never arrives.
func TestAnOldConfigurationDoesNotUndoARemoval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var applies sync.Map // by node id: a channel on which the node waits before it applies
		c := raftstoretest.New(t, 3, func(_ int, cfg *raftstore.Config) {
			id := cfg.NodeID
			cfg.BeforeApply(func() {
				if held, ok := applies.Load(id); ok {
					<-held.(chan struct{})
				}
			})
		})
		leader, n, held := c.Leader(), c.Followers()[0], make(chan struct{})
		applies.Store(n.ID, held)
		require.NoError(t, leader.Store.Demote(t.Context(), n.ID))
		old := leader.Store.AppliedIndex()
		leader.MustPut("k", "v")
		testkit.Until(t, "the commit of the demotion", func() bool { return n.Store.Raft().CommitIndex() >= old })
		n.Isolate()
		require.NoError(t, leader.Store.RemoveServer(t.Context(), n.ID))
		require.NoError(t, n.Store.MarkRemoved())
		close(held)
		require.NoError(t, n.Store.DB().WaitPublished(t.Context(), old))
		bubble.Tick()
		require.True(t, n.Store.Removed())
	})
}

// nonMember has a certificate and the cluster's id, and is not a member. It is a raft.StreamLayer.
type nonMember struct {
	net.Listener
	dialer *peer.Dialer
}

func (nonMember) NodeID() string    { return "out" }
func (nonMember) ClusterID() string { return raftstoretest.ClusterID }

func (s nonMember) Dial(addr raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	conn, _, err := s.dialer.Dial(context.Background(), string(addr), peer.KindRaft)
	return conn, err
}

func certified(t *testing.T, n int) (*raftstoretest.Cluster, *certstest.Authority) {
	t.Helper()
	ca := certstest.New(t)
	return raftstoretest.New(t, n, func(_ int, cfg *raftstore.Config) { cfg.TLS = ca.Peer(cfg.NodeID) }), ca
}

func TestANonMemberChangesNothingOnANodeWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ca := certified(t, 2)
		s := c.Followers()[0].Store
		c.Leader().Stop()
		testkit.Until(t, "the node to lose its leader", func() bool { _, _, ok := s.Leader(); return !ok })

		ln, err := bubble.Network{}.Listen("tcp", bubble.Addr(t))
		require.NoError(t, err)
		dialer := &peer.Dialer{Network: bubble.Network{}, Identity: nonMember{}, TLS: ca.Peer("out")}
		conn, _, err := dialer.Dial(t.Context(), s.Addr(), peer.KindRaft)
		require.NoError(t, err, "the handshake must succeed, or the test shows nothing")
		conn.Close()
		trans := raft.NewNetworkTransportWithLogger(nonMember{ln, dialer}, 0, time.Minute, hclog.NewNullLogger())
		defer trans.Close()
		head := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("out"), Addr: []byte("out:1")}
		id, addr, term := raft.ServerID(s.NodeID()), raft.ServerAddress(s.Addr()), s.Term()+50
		lastTerm, last := s.LastLog()

		entry := &raft.AppendEntriesRequest{
			RPCHeader: head, Term: term, PrevLogEntry: last, PrevLogTerm: lastTerm, LeaderCommitIndex: last + 1,
			Entries: []*raft.Log{{Index: last + 1, Term: term, Type: raft.LogNoop}},
		}
		snapshot := &raft.InstallSnapshotRequest{
			RPCHeader:       head,
			SnapshotVersion: 1,
			Term:            term,
			LastLogIndex:    last + 1,
			LastLogTerm:     term,
		}
		snapshot.Configuration = raft.EncodeConfiguration(raft.Configuration{})
		vote := &raft.RequestVoteRequest{RPCHeader: head, Term: term, LastLogIndex: last, LastLogTerm: term}
		for what, err := range map[string]error{
			"a vote":   trans.RequestVote(id, addr, vote, &raft.RequestVoteResponse{}),
			"an entry": trans.AppendEntries(id, addr, entry, &raft.AppendEntriesResponse{}),
			"a heartbeat": trans.AppendEntries(id, addr, &raft.AppendEntriesRequest{RPCHeader: head, Term: term},
				&raft.AppendEntriesResponse{}),
			"a snapshot": trans.InstallSnapshot(id, addr, snapshot, &raft.InstallSnapshotResponse{},
				strings.NewReader("")),
			"TimeoutNow": trans.TimeoutNow(id, addr, &raft.TimeoutNowRequest{RPCHeader: head},
				&raft.TimeoutNowResponse{}),
		} {
			require.Error(t, err, what)
		}
		require.Less(t, s.Term(), term)
		_, after := s.LastLog()
		require.Equal(t, last, after)
	})
}

// The test calls all ids, so it covers a new method, too.
func TestANonMemberGetsNoResultFromAnyMethod(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ca := certified(t, 2)
		client := peer.NewClient(&peer.Dialer{Network: bubble.Network{}, Identity: nonMember{}, TLS: ca.Peer("out")})
		defer client.Close()
		for _, n := range c.Nodes {
			for method := range uint16(100) {
				_, err := client.Call(testkit.Context(t), n.ID, n.Store.Addr(), method, make([]byte, 8))
				require.ErrorAs(t, err, new(*peer.Error), "method %d", method)
			}
		}
	})
}

func TestAMemberFollowsALeaderThatWasAddedWhileItWasDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ca := certified(t, 3)
		away := c.Followers()[0]
		away.Stop()
		cfg := raftstoretest.Config(t, "n4")
		cfg.TLS = ca.Peer("n4")
		added := raftstoretest.Start(t, cfg)
		require.NoError(t, added.Store.SetClusterID(raftstoretest.ClusterID))
		require.NoError(t, c.Leader().Store.AddNonvoter(testkit.Context(t), added.ID, added.Store.Addr()))
		require.NoError(t, c.Leader().Store.Promote(testkit.Context(t), added.ID))
		c.Nodes = append(c.Nodes, added)
		testkit.Eventually(t, "the new node to catch up", added.Store.Readable)
		c.MoveTo(added)
		index := added.MustPut("k", "v")

		away.Start()
		testkit.Until(t, "the member to catch up", func() bool { return away.Store.AppliedIndex() >= index })
		require.Equal(t, added, c.Leader())
	})
}
