// Package transport carries Raft's messages between nodes, and records the acknowledgements of each
// member. See raftstore/internal/transport/DESIGN.md.
package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
)

// Options are the parts of a node that the transport uses.
type Options struct {
	// Listener accepts Raft's connections, Dialer makes them.
	Listener *peer.Listener
	Dialer   *peer.Dialer
	// StallTimeout is how long a sender may stop in the middle of a message.
	StallTimeout time.Duration
	// HeartbeatTimeout is how long a follower waits for its leader.
	HeartbeatTimeout time.Duration
	// MaxEntries is raft.Config.MaxAppendEntries.
	MaxEntries int
	// Log has the entries that are sent.
	Log  *raftlog.Log
	Acks *Acks
	// MayCampaign reports whether this node may ask for votes; asked means that the leader has
	// requested it.
	MayCampaign func(asked bool) bool
	// Joining reports whether this node has joined its cluster and has not caught up yet.
	Joining func() bool
	// IsNonMember reports whether a node counts as a non-member, whose messages are all refused.
	IsNonMember func(id string) bool
	// LastLog returns the term and the index of the last entry in this node's log or snapshot.
	LastLog func() (term, index uint64)
	// HasOlderLog reports whether this node's log is older than one that ends at term and index.
	HasOlderLog func(term, index uint64) bool
	// Admit checks a message of a permitted sender, and returns an error to refuse it.
	Admit func(from raft.ServerID, cmd any) error
	// CheckSnapshot reads a snapshot that arrives, and returns an error to refuse it.
	CheckSnapshot func(*raft.InstallSnapshotRequest, io.Reader) error
	// SnapshotEnded is called when raft has installed or dropped a snapshot that has arrived.
	SnapshotEnded func()
	// FoundEmpty, if not nil, is called when a follower reports that it has no entries. Raft sends
	// it only heartbeats until the call returns.
	FoundEmpty func()
	// AskReceiver, if not nil, asks a follower whether it could now take the snapshot at an index,
	// which has failed.
	AskReceiver func(follower raft.Server, snapshotIndex uint64) Readiness
	// Continues, if not nil, reports whether this node's snapshot replaces the leader's entry with
	// this index and term, although raft may have another term for it.
	Continues func(index, term uint64) bool
	// Refused counts a message that was refused because of its sender or its term.
	Refused func(reason string)
	Logger  hclog.Logger
}

// Raft is the part of the node's *raft.Raft that the transport reads.
type Raft interface {
	State() raft.RaftState
	CurrentTerm() uint64
	CommitIndex() uint64
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	GetConfiguration() raft.ConfigurationFuture
}

// Transport sits between raft and raft's own network transport.
//
//   - It counts acknowledgements (acks.go).
//   - It lets the messages to a distant follower overlap (pipeline.go).
//   - It keeps a node that cannot accept writes from campaigning, and stops the messages of a
//     leader that has stepped down.
//   - It limits what a heartbeat may change outside raft's main goroutine (receive.go).
//   - It refuses messages of non-members, and impossible terms (permit.go).
//   - It starts an election as soon as the leader's process has exited (exit.go).
type Transport struct {
	*raft.NetworkTransport
	Options
	streams  *streams
	contacts *contacts
	needs    *needs
	probes   probes
	activity activity
	inbound  inbound
	log      hclog.Logger // without repetitions

	reservation reservation
	// connected has the ids of the members for which stayConnected runs.
	connected sync.Map
	// failedSnapshots has the failures of each follower whose last snapshot has failed.
	failedSnapshots sync.Map
	// moving has the new address of each member during Moving.
	moving sync.Map
	// partLimits has the result of nextPartBytes for each follower.
	partLimits sync.Map

	// node is nil until Start, which closes started.
	node    atomic.Pointer[node]
	started chan struct{}
	// fast is raft's handler for heartbeats.
	fast atomic.Pointer[func(raft.RPC)]
	// mutedTerm is the last term in which this node sends no messages as the leader.
	mutedTerm atomic.Uint64
	// exitedTerm is the last term whose leader this node has seen exit.
	exitedTerm atomic.Uint64
	// newerTerm is the term of the last member that rejected a heartbeat because of its term.
	newerTerm atomic.Uint64
	// OnHeartbeatResponse is a test hook. It is called for each heartbeat that a follower has
	// accepted, before the response is counted.
	OnHeartbeatResponse atomic.Pointer[func(raft.ServerID)]

	rpcs chan raft.RPC
	stop chan struct{}
	once sync.Once
	wg   sync.WaitGroup
}

type node struct {
	raft Raft
	// onCommit is called with the commit index and the arrival time of each accepted message of the
	// leader.
	onCommit func(commit uint64, at time.Time)
}

// The interfaces that raft looks for. Without WithPreVote it would switch pre-votes off,
// without WithClose it would leave the connections open.
var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// New returns a transport that receives messages and passes them on after Start. Close it, also
// after an error of raft.NewRaft.
func New(o Options) *Transport {
	t := &Transport{
		Options: o, streams: newStreams(o.Listener, o.Dialer), contacts: newContacts(o.Logger), needs: newNeeds(),
		log: NewLogger(o.Logger.Named("transport")), started: make(chan struct{}),
		rpcs: make(chan raft.RPC), stop: make(chan struct{}), probes: probes{next: map[raft.ServerID]chan probe{}},
	}
	t.streams.responds = t.responds
	t.inbound.open = map[raft.ServerID]int{}
	t.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: t.streams, MaxPool: maxPool, Timeout: ioTimeout, Logger: t.log,
		// A pipeline must never be full; see docs/dependencies.md. Its channels are shorter by 2.
		MaxRPCsInFlight: MaxWindow + 2,
	})
	t.wg.Go(t.accept)
	return t
}

// Start is called once, as soon as raft runs: messages wait for it. onCommit receives each commit
// index that the leader reports, and its arrival time.
func (t *Transport) Start(r Raft, onCommit func(commit uint64, at time.Time)) {
	t.node.Store(&node{r, onCommit})
	close(t.started)
	t.wg.Go(t.watchContacts)
}

// follows reports whether this node is a follower in term.
func (t *Transport) follows(term uint64) bool {
	n := t.node.Load()
	return n != nil && n.raft.State() == raft.Follower && n.raft.CurrentTerm() == term
}

// leads reports whether this node leads in term and id is a member.
func (t *Transport) leads(term uint64, id raft.ServerID) bool {
	n := t.node.Load()
	if n == nil || n.raft.State() != raft.Leader || n.raft.CurrentTerm() != term {
		return false
	}
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.ID == id {
			return true
		}
	}
	return false
}

// maySend reports whether this node may send to the member id as the leader of term.
func (t *Transport) maySend(term uint64, id raft.ServerID) bool {
	return t.leads(term, id) && !t.Muted(term)
}

// responds reports whether a follower has acknowledged a recent heartbeat.
func (t *Transport) responds(id raft.ServerID) bool {
	at, ok := t.Acks.Last(id)
	return ok && time.Since(at) < ioTimeout
}

// servers are the members by the latest configuration. Raft must run.
func (t *Transport) servers() []raft.Server {
	return t.node.Load().raft.GetConfiguration().Configuration().Servers
}

// voters returns the voting members by the latest configuration, in a new slice.
func (t *Transport) voters() []raft.Server {
	return slices.DeleteFunc(slices.Clone(t.servers()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// self is this node's id.
func (t *Transport) self() raft.ServerID { return raft.ServerID(t.Dialer.Identity.NodeID()) }

// Header returns the header for a message in this node's name.
func (t *Transport) Header() raft.RPCHeader {
	addr := t.EncodePeer(t.self(), t.LocalAddr())
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.self()), Addr: addr}
}

// Mute stops the messages that this node sends as the leader of term, so that the others elect
// another one. Raft has no call that makes a leader step down, and its main goroutine may be
// blocked. It steps down when it finds that its lease has expired.
func (t *Transport) Mute(term uint64) {
	for muted := t.mutedTerm.Load(); muted < term; muted = t.mutedTerm.Load() {
		t.mutedTerm.CompareAndSwap(muted, term)
	}
	t.streams.dropDialled() // also ends messages in progress
}

// Muted reports whether this node sends no more messages as the leader of term: after Mute, or in a
// later term. In a later term another leader may have changed the log, from which Raft can still
// build a message of the old one. Raft raises its term before it changes the log. So if Muted is
// false after a message was built, the message is from the log of its own term.
func (t *Transport) Muted(term uint64) bool {
	n := t.node.Load()
	isPast := n != nil && term < n.raft.CurrentTerm()
	return isPast || term <= t.mutedTerm.Load()
}

// SameNodeAt is peer.Listener.SameNodeAt: it reports whether another process with this node's id
// responds at addr.
func (t *Transport) SameNodeAt(addr raft.ServerAddress) bool {
	ctx, cancel := context.WithTimeout(context.Background(), max(dialTimeout, t.Dialer.MinTimeout))
	defer cancel()
	return t.Listener.SameNodeAt(ctx, t.Dialer, string(addr))
}

// isClosed reports whether Close was called.
func (t *Transport) isClosed() bool {
	select {
	case <-t.stop:
		return true
	default:
		return false
	}
}

// Close implements raft.WithClose. Idempotent.
func (t *Transport) Close() error {
	t.probes.mu.Lock() // Probe and stayConnected start no goroutine after this
	t.once.Do(func() { close(t.stop) })
	t.probes.keepOnly(nil)
	t.probes.mu.Unlock()
	err := errors.Join(t.NetworkTransport.Close(), t.streams.Close())
	t.CloseStreams() // the connections that were returned to the pool before
	t.wg.Wait()
	if err != nil {
		return fmt.Errorf("closing transport: %w", err)
	}
	return nil
}
