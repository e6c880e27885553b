package raftstore

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/datadir"
)

type member struct{ id, cluster string }

func (m member) NodeID() string    { return m.id }
func (m member) ClusterID() string { return m.cluster }

// streams are the connections of a member without a Store.
type streams struct {
	*peer.Listener
	dialer *peer.Dialer
}

func (s streams) Accept() (net.Conn, error) {
	conn, _, err := s.Listener.Accept()
	return conn, err
}

func (s streams) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, _, err := s.dialer.Dial(ctx, string(addr), peer.KindRaft)
	return conn, err
}

// sender sends a node messages of another member, as a leader does: the entries up to last, of
// term.
type sender func(m *raft.AppendEntriesRequest, last, term uint64)

// openNode opens a node that does not campaign by itself.
func openNode(t *testing.T, id string) *Store {
	t.Helper()
	s, err := Open(Config{
		NodeID:       id,
		DataDir:      t.TempDir(),
		Network:      bubble.Network{},
		BindAddr:     "127.0.0.1:0",
		SyncWrites:   true,
		SegmentSize:  1 << 20,
		Heartbeat:    time.Minute,
		Election:     time.Minute,
		LeaderLease:  time.Minute,
		StallTimeout: time.Second,
		Logger:       hclog.NewNullLogger(),
		Registerer:   prometheus.NewRegistry(),
		Fatal:        func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// speaker is the transport of a node of cluster c without a Store.
func speaker(t *testing.T, id string) *raft.NetworkTransport {
	t.Helper()
	me := member{id, "c"}
	ln, err := peer.Listen(peer.Options{
		Network:  bubble.Network{},
		BindAddr: "127.0.0.1:0",
		Identity: me,
		Logger:   hclog.NewNullLogger(),
	}, peer.NewServer())
	if err != nil {
		t.Fatal(err)
	}
	trans := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  streams{ln, &peer.Dialer{Network: bubble.Network{}, Identity: me}},
		MaxPool: 1,
		Timeout: 30 * time.Second,
		Logger:  hclog.NewNullLogger(),
	})
	t.Cleanup(func() { _ = trans.Close() })
	return trans
}

// headOf is the header of a node's messages.
func headOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id + ":1")}
}

// follower is a node, and the transport of another member.
func follower(t *testing.T) (*Store, *raft.NetworkTransport, sender) {
	t.Helper()
	s, trans := openNode(t, "n1"), speaker(t, "n2")
	if err := s.Bootstrap("c", []Server{{ID: "n1", Address: s.Addr(), Voter: true}, {ID: "n2", Address: string(trans.LocalAddr()), Voter: true}}); err != nil {
		t.Fatal(err)
	}
	return s, trans, func(m *raft.AppendEntriesRequest, last, term uint64) {
		t.Helper()
		m.RPCHeader = headOf("n2")
		for i := m.PrevLogEntry + 1; i <= last; i++ {
			m.Entries = append(m.Entries, &raft.Log{
				Index:      i,
				Term:       term,
				Data:       command.Empty(),
				Extensions: command.Stamp{Cluster: 1}.Encode(),
			})
		}
		var resp raft.AppendEntriesResponse
		if err := trans.AppendEntries("n1", raft.ServerAddress(s.Addr()), m, &resp); err != nil || !resp.Success {
			t.Fatalf("refused: %+v, %v", resp, err)
		}
	}
}

// A follower has entries of a deposed leader after the last one that a message compares.
func TestOnlyComparedEntriesAreCommitted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 1}, 5, 10)
		send(&raft.AppendEntriesRequest{Term: 11, PrevLogEntry: 2, PrevLogTerm: 10, LeaderCommitIndex: 5}, 2, 11)
		if got := s.raft.CommitIndex(); got != 2 {
			t.Errorf("%d is committed, and only 2 was compared", got)
		}
		send(&raft.AppendEntriesRequest{Term: 11, PrevLogEntry: 2, PrevLogTerm: 10, LeaderCommitIndex: 5}, 6, 11)
		if got, term := s.raft.CommitIndex(), s.logs.TermOf(4); got != 5 || term != 11 {
			t.Errorf("%d is committed, entry 4 is of term %d", got, term)
		}
	})
}

// The leader has lost the response to entries, and sends them again. The follower has applied them
// meanwhile, and has truncated its log.
func TestAFollowerAcceptsEntriesThatItHasTruncated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 7}, 8, 10)
		require.NoError(t, s.db.WaitPublished(t.Context(), 7))
		require.NoError(t, s.TakeSnapshot(t.Context()))
		require.NoError(t, s.logs.DeleteRange(1, 6))

		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 3, PrevLogTerm: 10, LeaderCommitIndex: 12}, 12, 10)
		require.NoError(t, s.db.WaitPublished(t.Context(), 12))
	})
}

// A follower that has only the first part of the missing entries does not count as up to date.
func TestAPartOfAMessageProvesNoFreshness(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1}, 2, 10)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 2, PrevLogTerm: 10, LeaderCommitIndex: 5}, 3, 10)
		if err := s.db.WaitPublished(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		if age := s.Staleness(); age >= 0 {
			t.Errorf("stale by %s, with 3 of 5 entries", age)
		}
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 3, PrevLogTerm: 10, LeaderCommitIndex: 5}, 5, 10)
		if err := s.db.WaitPublished(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		if age := s.Staleness(); age < 0 {
			t.Error("not up to date with all entries")
		}
	})
}

// A leader freezes while it sends a snapshot, and the others elect the next one.
func TestAFrozenSnapshotDoesNotKeepANodeFromVoting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, trans, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1}, 2, 10)
		data, w := io.Pipe()
		defer w.Close()
		head := headOf("n2")
		to := raft.ServerAddress(s.Addr())
		go func() {
			m := &raft.InstallSnapshotRequest{
				RPCHeader:       head,
				SnapshotVersion: 1,
				Term:            10,
				LastLogIndex:    9,
				LastLogTerm:     10,
				Size:            1 << 20,
				Configuration:   raft.EncodeConfiguration(s.raft.GetConfiguration().Configuration()),
			}
			_ = trans.InstallSnapshot("n1", to, m, &raft.InstallSnapshotResponse{}, data)
		}()
		testkit.Until(t, "the snapshot to arrive", func() bool {
			begun, _ := filepath.Glob(filepath.Join(datadir.SnapshotDir(s.cfg.DataDir), "*.tmp"))
			return len(begun) > 0
		})
		var resp raft.RequestVoteResponse
		vote := &raft.RequestVoteRequest{
			RPCHeader:          head,
			Term:               11,
			LastLogIndex:       9,
			LastLogTerm:        10,
			LeadershipTransfer: true,
		}
		if err := trans.RequestVote("n1", to, vote, &resp); err != nil || !resp.Granted {
			t.Errorf("no vote: %+v, %v", resp, err)
		}
	})
}
