package service

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/neogan74/konsul/client/wire"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// The interfaces through which the operations use the node. *raftstore.Store has these methods;
// storeNode only converts its concrete results. Tests use apitest.Node.

// Writer proposes changes.
type Writer interface {
	// Apply returns when the command is applied. raftstore.NotApplied says whether an error means
	// that it certainly was not.
	Apply(ctx context.Context, t command.Type, m proto.Message, idempotencyKey string) (*command.Result, error)
}

// Reader opens versions of the data and waits for newer ones.
type Reader interface {
	// Readable returns an error if this node does not have the cluster's state. View checks it.
	Readable() error
	View(ctx context.Context, o raftstore.ReadOptions) (StateView, raftstore.ReadInfo, error)
	// Newest returns this node's published state, without a request to the leader.
	Newest() (StateView, error)
	// ReadIndex returns an index at or above every write acknowledged before the call.
	ReadIndex(ctx context.Context) (uint64, error)
	// ViewAt returns a past version of this node's data, without a request to the leader.
	ViewAt(index uint64) (View, error)
	WaitChange(ctx context.Context, after uint64, filters ...fsm.Filter) error
	Subscribe(f fsm.Filter, from uint64) (Subscription, error)
}

// Locks lets contenders wait and lose without log entries.
type Locks interface {
	ReadLock(ctx context.Context, c raftstore.Consistency, key []byte, session string) (fsm.LockState, error)
	// AwaitLock waits until the session should try to acquire the key. It returns false when ctx
	// ends or the leader changes.
	AwaitLock(ctx context.Context, key []byte, session string) (turn bool, err error)
}

// Engine is this node's engine.
type Engine interface {
	Published() uint64
	WaitPublished(ctx context.Context, index uint64) error
	Digest(ctx context.Context, index uint64) (sum [32]byte, records uint64, err error)
	Usage() (mvcc.Usage, error)
	History() (mvcc.HistoryReport, error)
	// HistoryBytes measures the deleted and overwritten values, which takes a scan.
	HistoryBytes(ctx context.Context) (int64, error)
	CollectGarbage(ctx context.Context) (mvcc.Maintained, error)
	Compact(ctx context.Context, dropHistory bool) (mvcc.Maintained, error)
	// KeepHistory keeps the history since index for d, also beyond its limits.
	KeepHistory(index uint64, d time.Duration)
	// Sync writes the state of a node in memory to a data directory.
	Sync(ctx context.Context, dir string) (raftstore.Synced, error)
	Counts() mvcc.Counts
	// RegistryUsage returns the cost of the registry and its quota, in bytes; quota 0 = none.
	RegistryUsage() (used, quota uint64)
	// ClusterTime returns an estimate of the cluster time, in nanoseconds, to show how long
	// something has to live.
	ClusterTime() int64
}

// Raft is this node's state in the cluster.
type Raft interface {
	NodeID() string
	Leader() (id, addr string, ok bool)
	State() string
	Term() uint64
	CommitIndex() uint64
	AppliedIndex() uint64
	LastContact() time.Duration
	// Degraded returns an error if this node is repairing its files, has a slow disk, or differs
	// from another member.
	Degraded() error
	// Ready is nil if a leader is known and this node is caught up.
	Ready(ctx context.Context) error
}

// Node has all of these methods.
type Node interface {
	Writer
	Reader
	Locks
	Engine
	Raft
	Backuper
	// ACL returns the tokens and policies at the newest published index, and a channel that is
	// closed when they change.
	ACL() (*acl.State, <-chan struct{})
}

// View is one version of the data. Close it soon, because it prevents compaction.
type View interface {
	Index() uint64
	KV(key []byte) (*record.KV, error)
	// DeletedAt returns the index at which a key was deleted; 0 if it exists, or if the history has
	// no deletion.
	DeletedAt(key []byte) (uint64, error)
	// AppliedAt returns about when this node applied an index; zero if it does not know.
	AppliedAt(index uint64) time.Time
	// Deletions visits the ranges in which keys were deleted, also before the history.
	Deletions(fn func(keys.Deletion)) error
	// LastReset returns the last restore; an empty record if there was none.
	LastReset() (*record.Reset, error)
	// Scan and ScanVersions visit stored keys from start on; mvcc.ErrStop ends them.
	Scan(prefix, start []byte, fn func(key, value []byte) error) error
	ScanVersions(prefix, start []byte, fn func(key []byte, version uint64) error) error
	// Instance, Node and NodeCheck read one record without its leases; see registry.View. A Catalog
	// has all other reads of the registry.
	Instance(name, id string) (*record.Service, error)
	Node(id string) (*record.Node, error)
	NodeCheck(node, id string) (*record.Check, error)
	ServiceGone(name string) (bool, error)
	Session(id string) (s *record.Session, deadline int64, err error)
	Sessions(fn func(s *record.Session, deadline int64) error) error
	// Held visits the keys that a session holds.
	Held(session string, fn func(key []byte) error) error
	// UserEvents returns the newest events, the oldest first.
	UserEvents() ([]*record.UserEvent, error)
	// Time is the newest cluster time that the state knows, in nanoseconds.
	Time() (int64, error)
	// VerifyTables reads everything that a scan of the stored keys with prefix needs (nil = all
	// keys), and returns an error if a scan may have missed something.
	VerifyTables(ctx context.Context, prefix []byte) error
	Close()
}

// StateView is an unfiltered View with the registry at its index. Surfaces never get one.
type StateView interface {
	View
	// State is registry.StateView.State.
	State(ctx context.Context, service string) (*registry.State, error)
}

// Subscription is a cursor over the changes that match a filter.
type Subscription interface {
	// Next returns the events of complete indexes in order, and the index up to which there are no
	// others.
	Next(ctx context.Context) ([]fsm.Event, uint64, error)
	// Progress returns the index up to which Next has returned everything; it also grows while
	// nothing matches.
	Progress() uint64
	Close()
}

// Cluster manages the membership; *cluster.Manager implements it.
type Cluster interface {
	Status(ctx context.Context) cluster.Status
	Peers(ctx context.Context) []cluster.Peer
	Addresses() []string
	LeaderInfo() (wire.Leader, error)
	Join(ctx context.Context, r cluster.JoinRequest) (cluster.JoinResponse, error)
	// SendJoin makes this node join the cluster of the node at an API address.
	SendJoin(ctx context.Context, addr string) (cluster.JoinResponse, error)
	Bootstrap(ctx context.Context, r cluster.BootstrapRequest) (cluster.BootstrapResponse, error)
	Leave(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) (newLeader string, err error)
	TakeSnapshot(ctx context.Context) (index uint64, err error)
	// Fault returns an error if this node must not get requests although Raft may work.
	Fault() error
}

// NodeOf returns the node of a store.
func NodeOf(store *raftstore.Store) Node { return storeNode{store} }

// storeNode adapts *raftstore.Store to Node.
type storeNode struct{ *raftstore.Store }

func (n storeNode) View(ctx context.Context, o raftstore.ReadOptions) (StateView, raftstore.ReadInfo, error) {
	v, info, err := n.Store.View(ctx, o)
	if err != nil {
		return nil, info, err
	}
	if o.At != 0 {
		return n.FSM().Registry().At(v), info, nil
	}
	s, err := n.FSM().Registry().Newest(v)
	return s, info, err
}

func (n storeNode) Newest() (StateView, error) { return n.FSM().Registry().Open() }

func (n storeNode) ViewAt(index uint64) (View, error) {
	v, err := n.DB().ViewAt(index)
	if err != nil {
		return nil, err
	}
	return registry.Of(v), nil
}

func (n storeNode) WaitChange(ctx context.Context, after uint64, filters ...fsm.Filter) error {
	return n.FSM().WaitChange(ctx, after, filters...)
}

func (n storeNode) Subscribe(f fsm.Filter, from uint64) (Subscription, error) {
	if err := n.Readable(); err != nil {
		return nil, err
	}
	s, err := n.FSM().Subscribe(f, from)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (n storeNode) ACL() (*acl.State, <-chan struct{}) { return n.FSM().ACL() }

func (n storeNode) Published() uint64 { return n.DB().Published() }

func (n storeNode) WaitPublished(ctx context.Context, index uint64) error {
	return n.DB().WaitPublished(ctx, index)
}

func (n storeNode) Digest(ctx context.Context, index uint64) ([32]byte, uint64, error) {
	return n.DB().Digest(ctx, index)
}

func (n storeNode) Usage() (mvcc.Usage, error) { return n.DB().Usage() }

func (n storeNode) History() (mvcc.HistoryReport, error) { return n.DB().History() }

func (n storeNode) HistoryBytes(ctx context.Context) (int64, error) { return n.DB().HistoryBytes(ctx) }

func (n storeNode) CollectGarbage(ctx context.Context) (mvcc.Maintained, error) {
	return n.DB().CollectGarbage(ctx)
}

// Compact returns a distinct error if the compaction has not begun, because then none continues in
// the background.
func (n storeNode) Compact(ctx context.Context, dropHistory bool) (mvcc.Maintained, error) {
	compact := n.Store.Compact
	if dropHistory {
		compact = n.Store.DropHistory
	}
	m, err := compact(ctx)
	if errors.Is(err, raftstore.ErrNotReady) {
		err = errNotCompacted
	}
	return m, err
}

func (n storeNode) KeepHistory(index uint64, d time.Duration) { n.DB().KeepHistory(index, d) }

func (n storeNode) Counts() mvcc.Counts { return n.DB().Counts() }

// Backuper backs up and restores the state.
type Backuper interface {
	// Backup streams the state to w; o.Begin is called with the header before anything is written.
	Backup(ctx context.Context, w io.Writer, o raftstore.BackupOptions) (snapshot.Header, snapshot.Footer, error)
	// Restore replaces the cluster's state by src, and returns the index of the restored state.
	Restore(ctx context.Context, src snapshot.Source, o raftstore.RestoreOptions) (index uint64, err error)
	// CheckFreeSpace returns an error if the disk of the data directory is too full for writes.
	CheckFreeSpace() error
	// CheckFreeSpaceFor returns an error if the disk has no room for a second state of this size.
	CheckFreeSpaceFor(bytes uint64) error
}
