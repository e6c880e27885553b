package raftstore

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/internal/clustertime"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/replaced"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/transport"
	"github.com/neogan74/konsul/raftstore/timing"
)

// node is the base of the parts of a Store: Raft, its log and snapshots, the engine and the state
// machine. A part has the node and the parts below it, never the Store, so calls go down only. Open
// sets the fields before any part uses them.
type node struct {
	cfg Config
	log hclog.Logger
	id  *datadir.Identity

	metrics *metrics
	disk    *disk.Monitor
	latency disk.Latency
	work    *timing.Clocks
	logs    *raftlog.Log
	snaps   *snapstore.Store
	db      *mvcc.DB
	fsm     *fsm.FSM
	keeper  *replaced.Keeper
	clock   *clustertime.Clock
	client  *peer.Client
	addr    string // advertised
	acks    *transport.Acks
	trans   *transport.Transport // nil in memory, and in an embedded store
	raft    *raft.Raft

	snapshotGate *disk.SnapshotGate

	// removedAt is the last index of the log when this process marked the node as removed.
	removedAt atomic.Uint64
	// halted is the result of haltErr.
	halted atomic.Pointer[error]
	// loggedForeign is when calledByForeign last logged a warning.
	loggedForeign mono.Instant

	// up is closed when the node is open. closing ends when it accepts no new work, stopping when
	// the goroutines of this package must end.
	up                          chan struct{}
	closing, stopping           context.Context
	startClosing, startStopping context.CancelFunc
}

func newNode(cfg Config) *node {
	n := &node{cfg: cfg, log: cfg.Logger.Named("raftstore"), acks: transport.NewAcks(), up: make(chan struct{})}
	if cfg.embedded {
		n.cfg.Fatal = n.halt
	}
	n.closing, n.startClosing = context.WithCancel(context.Background())
	n.stopping, n.startStopping = context.WithCancel(context.Background())
	return n
}

// NodeID is this node's name in the cluster.
func (n *node) NodeID() string { return n.id.NodeID() }

// Incarnation is the random id of this node's data directory. It changes when the directory is
// cleared. In memory it identifies this Store.
func (n *node) Incarnation() string { return n.id.Incarnation() }

// ClusterID is the cluster this node belongs to, "" before it joined one.
func (n *node) ClusterID() string { return n.id.ClusterID() }

// SetClusterID assigns this node to an existing cluster: from now on it talks only to nodes of that
// cluster. Durable on return. ErrWrongCluster if it belongs to another.
func (n *node) SetClusterID(id string) error { return n.id.Join(id) }

// Removed reports whether this node has detected its removal from the cluster.
func (n *node) Removed() bool { return n.id.Removed() }

// MarkRemoved records that this node was removed from the cluster. From now on it serves no
// reads and no writes.
func (n *node) MarkRemoved() error { return n.setRemoved(true) }

func (n *node) setRemoved(removed bool) error {
	if removed {
		n.removedAt.Store(n.raft.LastIndex())
	}
	return n.id.SetRemoved(removed)
}

// Skipped returns the entries that this node skips, as all members must; "" = none.
func (n *node) Skipped() string { return n.id.Skipped() }

// SetSkipped makes a node without state skip the entries that its new cluster skips.
func (n *node) SetSkipped(list string) error { return n.id.SetSkipped(list) }

// Addr is the address under which the other nodes reach this one.
func (n *node) Addr() string { return n.addr }

// FSM is the state machine, for watches and members.
func (n *node) FSM() *fsm.FSM { return n.fsm }

// DB is the engine, for reads of local versions.
func (n *node) DB() *mvcc.DB { return n.db }

// PeerClient calls methods of other nodes by their id and Raft address.
func (n *node) PeerClient() *peer.Client { return n.client }

// Leader is the leader's id and Raft address, as Raft on this node has them.
func (n *node) Leader() (id, raftAddr string, ok bool) {
	addr, lid := n.raft.LeaderWithID()
	if n.isSteppingDown() {
		return "", "", false
	}
	return string(lid), string(addr), lid != ""
}

// State is "leader", "follower", "candidate" or "shutdown".
func (n *node) State() string {
	if n.isSteppingDown() {
		return "follower"
	}
	return strings.ToLower(n.raft.State().String())
}

// isSteppingDown reports whether this node has given up its leadership, and Raft has not noticed
// that yet. If the disk hangs, that lasts until it responds again.
func (n *node) isSteppingDown() bool {
	return n.raft.State() == raft.Leader && n.trans != nil && n.trans.Muted(n.raft.CurrentTerm())
}

// Term is the current term.
func (n *node) Term() uint64 { return n.raft.CurrentTerm() }

// CommitIndex is the newest index that is committed, as Raft on this node has it.
func (n *node) CommitIndex() uint64 { return n.raft.CommitIndex() }

// AppliedIndex is the newest index that readers on this node can see.
func (n *node) AppliedIndex() uint64 { return n.db.Published() }

// LastLog is the term and the index of the last entry in this node's log or snapshot, committed or
// not. Unlike AppliedIndex it does not go back after a crash.
func (n *node) LastLog() (term, index uint64) {
	index = n.raft.LastIndex()
	term = n.logs.TermOf(index)
	if term == 0 {
		term = n.snaps.TermAt(index)
	}
	return term, index
}

// hasOlderLog reports whether this node's log is older than one that ends at term and index. A log
// that ends before this node's snapshot never counts as newer, whatever its term: it belongs to a
// node that a recovery has left out.
func (n *node) hasOlderLog(term, index uint64) bool {
	ownTerm, ownIndex := n.LastLog()
	newer := term > ownTerm || (term == ownTerm && index > ownIndex)
	return newer && index >= n.fsm.SnapshotIndex()
}

// Format is the log format as of the newest entry that this node has applied. It decides which
// commands may be proposed and their effect. See package logformat.
func (n *node) Format() uint32 { return n.fsm.Format() }

// LastContact is how long ago this node received a message of a leader; 0 on the leader itself, -1
// if it never has.
func (n *node) LastContact() time.Duration {
	if n.isLeading() {
		return 0
	}
	at := n.raft.LastContact()
	if at.IsZero() {
		return -1
	}
	return time.Since(at)
}

// PeerContact returns, on the leader, the time since the newest acknowledged message to a peer
// was sent.
func (n *node) PeerContact(id string) (time.Duration, bool) {
	at, ok := n.acks.Last(raft.ServerID(id))
	if !ok {
		return 0, false
	}
	return time.Since(at), true
}

// respondsToHeartbeats reports, on the leader, whether a member has acknowledged a recent one.
func (n *node) respondsToHeartbeats(id raft.ServerID) bool {
	since, ever := n.PeerContact(string(id))
	return ever && since < n.cfg.Heartbeat
}

// HasState reports whether this node has a log, a term or a snapshot. Such a node must not be
// bootstrapped.
func (n *node) HasState() bool {
	return n.raft.LastIndex() > 0 || n.raft.CurrentTerm() > 0
}

// MinTimeout is the shortest time limit that an exchange with another node should have: the
// heartbeat timeout, up to 10 s. Operators raise that timeout on a slow network, where the first
// request on a connection takes four round trips.
func (n *node) MinTimeout() time.Duration { return min(n.cfg.Heartbeat, 10*time.Second) }

// Disk is the monitor of the data directory's disk.
func (n *node) Disk() *disk.Monitor { return n.disk }

// isUp reports whether Open has finished. Other nodes can connect before Raft runs.
func (n *node) isUp() bool {
	select {
	case <-n.up:
		return true
	default:
		return false
	}
}

// usable returns why this node accepts no requests, or nil.
func (n *node) usable() error {
	if n.closing.Err() != nil {
		return ErrShuttingDown
	}
	if n.id.Removed() {
		return ErrRemoved
	}
	return cmp.Or(n.haltErr(), n.Diverged())
}

// haltErr returns why this store applies no more entries and serves no requests, or nil. Its next
// start continues as after a crash. Only a store that no other member relies on halts: an embedded
// one, or one that stops while an entry waits for the disk. Others call Config.Fatal.
func (n *node) haltErr() error {
	if err := n.halted.Load(); err != nil {
		return *err
	}
	return nil
}

func (n *node) halt(err error) {
	n.log.Error("the store applies no more entries until it is opened again", "error", err)
	n.halted.CompareAndSwap(nil, &err)
}

// withDeadline gives a context without a deadline the default one.
func (n *node) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, n.cfg.RequestTimeout)
}

// deadlineOf returns the deadline that withDeadline gives to ctx.
func (n *node) deadlineOf(ctx context.Context) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline
	}
	return time.Now().Add(n.cfg.RequestTimeout)
}

// every calls do at each interval until the store stops.
func (n *node) every(interval time.Duration, do func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			do()
		case <-n.stopping.Done():
			return
		}
	}
}

// isLeading reports whether this node leads, even if it has not applied an entry of its term yet.
func (n *node) isLeading() bool { return n.raft.State() == raft.Leader && !n.isSteppingDown() }

// leads reports whether this node leads in term.
func (n *node) leads(term uint64) bool {
	return n.isLeading() && n.raft.CurrentTerm() == term
}

// servers are the members by the latest configuration, which may not be committed yet. The slice
// is raft's own.
func (n *node) servers() []raft.Server {
	return n.raft.GetConfiguration().Configuration().Servers
}

// voters are the voting members by the latest configuration.
func (n *node) voters() []raft.ServerID {
	var ids []raft.ServerID
	for _, srv := range n.servers() {
		if srv.Suffrage == raft.Voter {
			ids = append(ids, srv.ID)
		}
	}
	return ids
}

// isMember reports whether a node is a member by the latest configuration.
func (n *node) isMember(id string) bool {
	return slices.ContainsFunc(n.servers(), func(srv raft.Server) bool { return string(srv.ID) == id })
}
