package raftstore

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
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
	members := []Server{
		{ID: "n1", Address: s.Addr(), Voter: true},
		{ID: "n2", Address: string(trans.LocalAddr()), Voter: true},
	}
	if err := s.Bootstrap("c", logformat.Newest, members); err != nil {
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

// requests are the messages with which a node can disturb another one.
func requests(
	s *Store, trans *raft.NetworkTransport, head raft.RPCHeader, term, entry uint64,
) map[string]func() (bool, error) {
	to := raft.ServerAddress(s.Addr())
	appended := func(m *raft.AppendEntriesRequest) (bool, error) {
		m.RPCHeader, m.Term = head, term
		var resp raft.AppendEntriesResponse
		err := trans.AppendEntries("n1", to, m, &resp)
		return resp.Success, err
	}
	return map[string]func() (bool, error){
		"a heartbeat": func() (bool, error) { return appended(&raft.AppendEntriesRequest{}) },
		"an entry": func() (bool, error) {
			return appended(&raft.AppendEntriesRequest{
				PrevLogEntry: 1,
				PrevLogTerm:  1,
				Entries:      []*raft.Log{{Index: 2, Term: entry, Type: raft.LogNoop}},
			})
		},
		"a vote": func() (bool, error) {
			var resp raft.RequestVoteResponse
			m := &raft.RequestVoteRequest{
				RPCHeader:          head,
				Term:               term,
				LastLogIndex:       9,
				LastLogTerm:        entry,
				LeadershipTransfer: true,
			}
			err := trans.RequestVote("n1", to, m, &resp)
			return resp.Granted, err
		},
		"a snapshot": func() (bool, error) {
			var resp raft.InstallSnapshotResponse
			m := &raft.InstallSnapshotRequest{
				RPCHeader:       head,
				SnapshotVersion: 1,
				Term:            term,
				LastLogIndex:    9,
				LastLogTerm:     entry,
			}
			m.Configuration = raft.EncodeConfiguration(raft.Configuration{})
			err := trans.InstallSnapshot("n1", to, m, &resp, strings.NewReader(""))
			return resp.Success, err
		},
	}
}

// A term is stored for good, and one near the end of its range would end the cluster.
func TestImpossibleTermsAreNotStored(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, trans, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1}, 1, 10)
		count := 0
		for _, terms := range [][2]uint64{{1 << 63, 10}, {1<<64 - 1, 1<<64 - 1}, {11 + 1<<32, 10}, {10, 11}} {
			for name, request := range requests(s, trans, headOf("n2"), terms[0], terms[1]) {
				if name == "a heartbeat" && terms[0] == 10 {
					continue // it has no entry
				}
				count++
				if ok, err := request(); ok || err == nil || !strings.Contains(err.Error(), "refused") {
					t.Errorf("%s of term %d with an entry of term %d: %t, %v", name, terms[0], terms[1], ok, err)
				}
			}
		}
		families, err := s.cfg.Registerer.(*prometheus.Registry).Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() == "konsul_raft_refused_messages_total" {
				for _, m := range f.GetMetric() {
					count -= int(m.GetCounter().GetValue())
				}
			}
		}
		if count != 0 {
			t.Errorf("%d messages more were refused than are counted", count)
		}
		if term, err := s.logs.Stable.GetUint64([]byte("CurrentTerm")); err != nil || term != 10 || s.Term() != 10 {
			t.Errorf("term %d, and %d on disk, %v", s.Term(), term, err)
		}
		if granted, err := requests(s, trans, headOf("n2"), 10+1<<32, 10)["a vote"](); !granted || err != nil {
			t.Errorf("the highest possible term: %t, %v", granted, err)
		}
	})
}

// A removed node has a valid certificate and the cluster's id.
func TestOnlyMembersDisturbAFollower(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, trans, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1}, 1, 10)
		nonMember := speaker(t, "n3")
		for _, name := range []string{"n3", "n2", ""} {
			for what, request := range requests(s, nonMember, headOf(name), 11, 10) {
				if ok, err := request(); ok || (err == nil && (what != "a vote" || name != "n3")) {
					t.Errorf("%s of n3, which says that it is %q: %t, %v", what, name, ok, err)
				}
			}
			addr, campaign := raft.ServerAddress(s.Addr()), &raft.TimeoutNowRequest{RPCHeader: headOf(name)}
			if err := nonMember.TimeoutNow("n1", addr, campaign, &raft.TimeoutNowResponse{}); err == nil {
				t.Errorf("n3, which says that it is %q, starts an election", name)
			}
		}
		if _, leader, _ := s.Leader(); s.Term() != 10 || leader != "n2:1" || s.State() != "follower" {
			t.Fatalf("a %s of %s in term %d", s.State(), leader, s.Term())
		}
		// Without a leader n3 may be the next one, added by an entry that this node does not have
		// yet.
		if granted, err := requests(s, trans, headOf("n2"), 11, 10)["a vote"](); !granted || err != nil {
			t.Fatal(granted, err)
		}
		if ok, err := requests(s, nonMember, headOf("n3"), 12, 12)["an entry"](); !ok || err != nil {
			t.Errorf("a leader that was added meanwhile: %t, %v", ok, err)
		}
	})
}

// raft.BootstrapCluster writes the term, then the first entry. A crash in between leaves a
// term and no configuration: the node has "state", and cannot be bootstrapped again.
func TestAHalfBootstrapIsRepeated(t *testing.T) {
	t.Parallel()
	cfg := Config{
		NodeID:     "n1",
		DataDir:    filepath.Join(t.TempDir(), "d"),
		BindAddr:   "127.0.0.1:0",
		SyncWrites: true,
		Registerer: prometheus.NewRegistry(),
	}.withDefaults()
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	id, err := datadir.Load(cfg.DataDir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	if err := id.SetClusterID("c"); err != nil { // as Bootstrap does first
		t.Fatal(err)
	}
	l, err := startup.OpenLog(cfg.Files(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.SetTerm(1); err != nil { // crash here
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if s.HasState() {
		t.Error("it says that it has state, so cluster does not form")
	}
	self := Server{ID: "n1", Address: s.Addr(), Voter: true}
	if err := s.Bootstrap("c", logformat.Newest, []Server{self}); err != nil {
		t.Error(err)
	}
}
