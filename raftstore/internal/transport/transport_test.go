package transport

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
)

type member string

func (m member) NodeID() string  { return string(m) }
func (member) ClusterID() string { return "c" }

// fakeRaft is a node of a cluster of n1 and n2, at first in term 1.
type fakeRaft struct {
	raft.ConfigurationFuture
	later  atomic.Uint64 // the number of terms since then
	state  atomic.Uint32
	commit atomic.Uint64
	n2Addr raft.ServerAddress
	n2Vote atomic.Int32 // a raft.ServerSuffrage
}

func (r *fakeRaft) State() raft.RaftState                             { return raft.RaftState(r.state.Load()) }
func (r *fakeRaft) CurrentTerm() uint64                               { return 1 + r.later.Load() }
func (r *fakeRaft) CommitIndex() uint64                               { return r.commit.Load() }
func (r *fakeRaft) LeaderWithID() (raft.ServerAddress, raft.ServerID) { return "", "" }
func (r *fakeRaft) GetConfiguration() raft.ConfigurationFuture        { return r }
func (r *fakeRaft) Configuration() raft.Configuration {
	n2 := raft.Server{ID: "n2", Address: r.n2Addr, Suffrage: raft.ServerSuffrage(r.n2Vote.Load())}
	return raft.Configuration{Servers: []raft.Server{{ID: "n1"}, n2}}
}

// pair returns the transport of n1, which leads, and that of n2, whose raft responds as it likes.
func pair(t *testing.T, respond func(raft.RPC)) (*Transport, *fakeRaft, *Transport) {
	t.Helper()
	open := func(id member) *Transport {
		ln, err := peer.Listen(peer.Options{
			Network:  bubble.Network{},
			BindAddr: "127.0.0.1:0",
			Identity: id,
			Logger:   hclog.NewNullLogger(),
		}, peer.NewServer())
		if err != nil {
			t.Fatal(err)
		}
		log, err := raftlog.Open(raftlog.Options{Logger: hclog.NewNullLogger()})
		if err != nil {
			t.Fatal(err)
		}
		tr := New(Options{
			Joining:          func() bool { return false },
			IsNonMember:      func(string) bool { return false },
			Admit:            func(raft.ServerID, any) error { return nil },
			Listener:         ln,
			Dialer:           &peer.Dialer{Network: bubble.Network{}, Identity: id},
			HeartbeatTimeout: time.Second,
			StallTimeout:     time.Minute,
			Log:              log,
			Acks:             NewAcks(),
			MayCampaign:      func(bool) bool { return true },
			CheckSnapshot:    func(*raft.InstallSnapshotRequest, io.Reader) error { return nil },
			SnapshotEnded:    func() {},
			Refused:          func(string) {},
			Logger:           hclog.NewNullLogger(),
		})
		t.Cleanup(func() {
			if err := tr.Close(); err != nil {
				t.Error(err)
			}
		})
		return tr
	}
	n1, n2, r := open("n1"), open("n2"), &fakeRaft{}
	r.n2Addr = n2.LocalAddr()
	r.state.Store(uint32(raft.Leader))
	n1.Start(r, func(uint64, time.Time) {})
	n2.Start(new(fakeRaft), func(uint64, time.Time) {})
	go func() {
		for {
			select {
			case rpc := <-n2.Consumer():
				respond(rpc)
			case <-n2.stop:
				return
			}
		}
	}()
	return n1, r, n2
}

var header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1")}

// deposing is a snapshot without an end. Its sender loses the leadership while it is read.
type deposing struct{ r *fakeRaft }

func (d deposing) Read(b []byte) (int, error) {
	d.r.state.Store(uint32(raft.Follower))
	return len(b), nil
}

// A snapshot that takes minutes ends with the leadership of its sender.
func TestADeposedLeaderSendsNoSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, r, n2 := pair(t, func(rpc raft.RPC) {
			_, err := io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(nil, err)
		})
		m := &raft.InstallSnapshotRequest{RPCHeader: header, Term: 1, Size: 1 << 30}
		err := n1.InstallSnapshot("n2", n2.LocalAddr(), m, &raft.InstallSnapshotResponse{}, deposing{r})
		if !errors.Is(err, errMuted) {
			t.Errorf("it ended with %v", err)
		}
	})
}

func TestAnExchangeWithTheFormerAddressOfAMemberFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) {
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		})
		done := n1.Moving("n2", "127.0.0.1:1")
		m := &raft.AppendEntriesRequest{RPCHeader: header, Term: 1, PrevLogEntry: 1, PrevLogTerm: 1}
		if err := n1.AppendEntries("n2", n2.LocalAddr(), m, &raft.AppendEntriesResponse{}); !errors.Is(err, errMoved) {
			t.Errorf("it ended with %v", err)
		}
		done() // the change has failed
		if err := n1.AppendEntries("n2", n2.LocalAddr(), m, &raft.AppendEntriesResponse{}); err != nil {
			t.Error(err)
		}
	})
}

// After a fast-forward, raft may promote a node before it has committed the entry that follows the
// snapshot. That commit may then need the node.
func TestAPromotionEndsTheWaitForACommit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, r, _ := pair(t, func(raft.RPC) {})
		r.n2Vote.Store(int32(raft.Nonvoter))
		m := &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1, Type: raft.LogNoop}}}
		done := make(chan error, 1)
		go func() { done <- n1.awaitCommit("n2", m) }()
		time.Sleep(time.Second)
		require.Empty(t, done, "a node without a vote has got the entry before its commit")
		r.n2Vote.Store(int32(raft.Voter))
		time.Sleep(time.Second)
		require.Len(t, done, 1, "the entry is withheld from a voter")
		require.NoError(t, <-done)
	})
}

// A follower with a full disk has some of the entries, and refuses the rest.
func TestARefusedPartIsNotSentAgainAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) {
			m := rpc.Command.(*raft.AppendEntriesRequest)
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: m.Entries[len(m.Entries)-1].Index <= 2}, nil)
		})
		m := &raft.AppendEntriesRequest{
			RPCHeader:    header,
			Term:         1,
			PrevLogEntry: 1,
			PrevLogTerm:  1,
			Entries:      logs(2, 3, maxMessage),
		}
		for _, e := range m.Entries {
			e.Term = 1
		}
		begin := time.Now()
		if err := n1.AppendEntries("n2", n2.LocalAddr(), m, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begin); len(m.Entries) != 1 || took < refusedPause {
			t.Errorf("%d entries were accepted in %s", len(m.Entries), took)
		}
		if got := n1.Acks.Stored("n2", 1); got != 2 {
			t.Errorf("the follower has entries up to %d", got)
		}
	})
}

// Raft keeps connections. Those to a restarted node are dead, and would cost a candidate its
// vote.
func TestARestartedNodeIsAskedForItsVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) {
			rpc.Respond(&raft.RequestPreVoteResponse{Term: 1, Granted: true}, nil)
		})
		ask := func() error {
			m := &raft.RequestPreVoteRequest{RPCHeader: header, Term: 2, LastLogIndex: 1, LastLogTerm: 1}
			return n1.RequestPreVote("n2", n2.LocalAddr(), m, &raft.RequestPreVoteResponse{})
		}
		var wg sync.WaitGroup
		for range maxPool { // several connections at a time
			wg.Go(func() {
				if err := ask(); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		n2.Listener.DropConnections() // like the end of its process
		if err := ask(); err != nil {
			t.Errorf("a running node was not asked: %v", err)
		}
	})
}

// A candidate adopts the term of a response.
func TestImpossibleTermsOfResponsesAreErrors(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) { rpc.Respond(&raft.RequestVoteResponse{Term: 1 << 63}, nil) })
		m := &raft.RequestVoteRequest{RPCHeader: header, Term: 2, LastLogIndex: 1, LastLogTerm: 1}
		if err := n1.RequestVote("n2", n2.LocalAddr(), m, &raft.RequestVoteResponse{}); err == nil {
			t.Error("raft gets a response of term 2^63")
		}
	})
}

func TestEachResponseIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var size atomic.Int64
		n1, _, n2 := pair(t, func(rpc raft.RPC) {
			rpc.Respond(&raft.RequestVoteResponse{Peers: make([]byte, size.Load())}, nil)
		})
		ask := func(bytes int64) error {
			size.Store(bytes)
			m := &raft.RequestVoteRequest{RPCHeader: header, Term: 2, LastLogIndex: 1, LastLogTerm: 1}
			return n1.RequestVote("n2", n2.LocalAddr(), m, &raft.RequestVoteResponse{})
		}
		for range 3 {
			require.NoError(t, ask(maxResponse/2))
		}
		require.ErrorContains(t, ask(maxResponse), outbound.ErrTooMuch.Error())
	})
}

func TestAfterAnExitOneCandidateAtATimeGetsAPreVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) { rpc.Respond(&raft.RequestPreVoteResponse{Granted: true}, nil) })
		n2.LastLog = func() (term, index uint64) { return 1, 5 }
		n2.exitedTerm.Store(1)
		ask := func(lastIndex uint64) error {
			request := &raft.RequestPreVoteRequest{RPCHeader: header, Term: 2, LastLogTerm: 1, LastLogIndex: lastIndex}
			return n1.requestPreVoteNow("n2", n2.LocalAddr(), request, new(raft.RequestPreVoteResponse))
		}
		require.NoError(t, ask(4))
		require.True(t, n2.reservePreVote("n2"), "a candidate that is behind has reserved the pre-vote")
		require.ErrorContains(t, ask(5), "another election")
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, ask(5))
		require.False(t, n2.reservePreVote("n2"), "it campaigns against the candidate that it supports")
	})
}
