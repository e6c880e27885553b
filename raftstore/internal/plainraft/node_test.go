package plainraft

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// raftTimeout is so long that no election begins and no lease ends unless a test waits for it.
const raftTimeout = time.Hour

var (
	threeVoters = []string{"a", "b", "c"}
	errDisk     = errors.New("the disk has failed")
)

// node is a Raft instance in memory. Its address is its id. It reaches only the nodes that a test
// connects it to.
type node struct {
	*raft.Raft
	t         *testing.T
	addr      raft.ServerAddress
	store     *store
	state     *register
	transport *transport
	// sender sends this node the messages of the members that the test plays.
	sender *raft.InmemTransport
}

// newNode starts a follower in term 1, whose only entry is the configuration. Without voters the
// node is empty, and waits for a leader to add it.
func newNode(t *testing.T, id string, voters []string) *node {
	t.Helper()
	n := &node{t: t, addr: raft.ServerAddress(id), store: &store{InmemStore: raft.NewInmemStore()}}
	n.start()
	t.Cleanup(n.stop)
	if len(voters) > 0 {
		require.NoError(t, n.BootstrapCluster(configuration(voters)).Error())
	}
	return n
}

func (n *node) start() {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(n.addr)
	config.Logger = hclog.NewNullLogger()
	config.HeartbeatTimeout = raftTimeout
	config.ElectionTimeout = raftTimeout
	config.LeaderLeaseTimeout = raftTimeout
	config.CommitTimeout = raftTimeout

	_, inner := raft.NewInmemTransportWithTimeout(n.addr, 10*raftTimeout)
	n.transport = &transport{InmemTransport: inner}
	_, n.sender = raft.NewInmemTransportWithTimeout("test", testkit.Timeout)
	n.sender.Connect(n.addr, inner)
	n.state = new(register)

	var err error
	n.Raft, err = raft.NewRaft(config, n.state, n.store, n.store, raft.NewInmemSnapshotStore(), n.transport)
	require.NoError(n.t, err)
}

func (n *node) stop() { require.NoError(n.t, n.Shutdown().Error()) }

// connect delivers to peer the messages that n sends to addr.
func (n *node) connect(addr raft.ServerAddress, peer *node) {
	n.transport.Connect(addr, peer.transport.InmemTransport)
}

// campaign starts an election, and returns when all nodes are idle.
func (n *node) campaign() {
	request := &raft.TimeoutNowRequest{RPCHeader: header(string(n.addr))}
	require.NoError(n.t, n.sender.TimeoutNow(raft.ServerID(n.addr), n.addr, request, new(raft.TimeoutNowResponse)))
	synctest.Wait()
}

// write commits a value, and returns when all nodes are idle.
func (n *node) write(value string) error {
	err := n.Apply([]byte(value), 0).Error()
	synctest.Wait()
	return err
}

// read returns the state after n has applied all entries that it takes for committed.
func (n *node) read() string {
	synctest.Wait()
	value, _ := n.state.value.Load().(string)
	return value
}

// position identifies an entry.
type position struct{ index, term uint64 }

var firstEntry = position{index: 1, term: 1}

// message describes an AppendEntries request. Each value becomes an entry of the message's term.
type message struct {
	from   string
	term   uint64
	after  position
	values []string
	commit uint64
}

// send reports whether n accepts m.
func (n *node) send(m message) bool {
	request := &raft.AppendEntriesRequest{
		RPCHeader: header(m.from), Term: m.term,
		PrevLogEntry: m.after.index, PrevLogTerm: m.after.term, LeaderCommitIndex: m.commit,
	}
	for i, value := range m.values {
		index := m.after.index + 1 + uint64(i)
		request.Entries = append(request.Entries, &raft.Log{Index: index, Term: m.term, Data: []byte(value)})
	}
	var response raft.AppendEntriesResponse
	err := n.sender.AppendEntries(raft.ServerID(n.addr), n.addr, request, &response)
	return err == nil && response.Success
}

// requestVote reports whether n votes for a candidate whose log ends at last.
func (n *node) requestVote(candidate string, term uint64, last position) bool {
	request := &raft.RequestVoteRequest{
		RPCHeader:    header(candidate),
		Term:         term,
		LastLogIndex: last.index,
		LastLogTerm:  last.term,
	}
	var response raft.RequestVoteResponse
	err := n.sender.RequestVote(raft.ServerID(n.addr), n.addr, request, &response)
	return err == nil && response.Granted
}

func header(from string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from), Addr: []byte(from)}
}

func configuration(voters []string) raft.Configuration {
	var c raft.Configuration
	for _, id := range voters {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return c
}

// register is a state machine whose state is its last command or snapshot.
type register struct{ value atomic.Value }

func (r *register) Apply(l *raft.Log) any {
	r.value.Store(string(l.Data))
	return nil
}

func (r *register) Restore(snapshot io.ReadCloser) error {
	value, err := io.ReadAll(snapshot)
	r.value.Store(string(value))
	return err
}

func (*register) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }

// store is Raft's memory store, with writes that can fail or pause.
type store struct {
	*raft.InmemStore
	failAppend, failSet atomic.Bool
	// beforeSetUint64 is called once, before the next write of a term.
	beforeSetUint64 atomic.Pointer[func()]
	// slowVote makes storing a vote take longer than any election timeout.
	slowVote atomic.Bool
}

// IsMonotonic makes Raft treat the store as it treats raft-wal.
func (*store) IsMonotonic() bool { return true }

func (s *store) StoreLogs(logs []*raft.Log) error {
	if s.failAppend.Load() {
		return errDisk
	}
	return s.InmemStore.StoreLogs(logs)
}

func (s *store) Set(key, value []byte) error {
	if s.slowVote.Load() {
		time.Sleep(3 * raftTimeout)
	}
	if s.failSet.Load() {
		return errDisk
	}
	return s.InmemStore.Set(key, value)
}

func (s *store) SetUint64(key []byte, value uint64) error {
	before := s.beforeSetUint64.Swap(nil)
	if before != nil {
		(*before)()
	}
	return s.InmemStore.SetUint64(key, value)
}

// transport is Raft's memory transport, with responses that can be delayed.
type transport struct {
	*raft.InmemTransport
	// heartbeat is the handler that Raft's network transport calls on a connection's goroutine.
	heartbeat func(raft.RPC)
	// delayUntil delays the responses to AppendEntries until the channel is closed.
	delayUntil atomic.Pointer[<-chan struct{}]
	// loseEntries drops the messages that have entries.
	loseEntries atomic.Bool
}

func (t *transport) SetHeartbeatHandler(handler func(raft.RPC)) { t.heartbeat = handler }

func (t *transport) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if t.loseEntries.Load() && len(request.Entries) > 0 {
		return errors.New("the message was lost")
	}
	err := t.InmemTransport.AppendEntries(id, addr, request, response)
	if until := t.delayUntil.Load(); until != nil {
		<-*until
	}
	return err
}

// AppendEntriesPipeline turns pipelines off, so that every message passes AppendEntries.
func (*transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}
