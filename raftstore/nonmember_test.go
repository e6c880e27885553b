package raftstore_test

import (
	"context"
	"net"
	"strings"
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
