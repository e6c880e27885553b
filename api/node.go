package api

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/raftstore"
)

// The interfaces through which the handlers use the node. *raftstore.Store has these methods; storeNode
// only converts its concrete results. Tests use apitest.Node.

// Writer proposes changes.
type Writer interface {
	// Apply returns when the command is applied. raftstore.NotApplied says whether an error means that
	// it certainly was not.
	Apply(ctx context.Context, t command.Type, m proto.Message, idempotencyKey string) (*command.Result, error)
}

// Reader opens versions of the data and waits for newer ones.
type Reader interface {
	View(ctx context.Context, o raftstore.ReadOptions) (View, raftstore.ReadInfo, error)
	// ReadIndex returns an index at or above every write acknowledged before the call.
	ReadIndex(ctx context.Context) (uint64, error)
	// ViewAt returns a past version of this node's data, without a request to the leader.
	ViewAt(index uint64) (View, error)
	WaitChange(ctx context.Context, after uint64, filters ...fsm.Filter) error
	Subscribe(f fsm.Filter, from uint64) (Subscription, error)
}

// Engine is this node's engine.
type Engine interface {
	Published() uint64
	WaitPublished(ctx context.Context, index uint64) error
	Digest(ctx context.Context, index uint64) (sum [32]byte, records uint64, err error)
	Usage() (mvcc.Usage, error)
	History() (mvcc.HistoryReport, error)
	CollectGarbage(ctx context.Context) (mvcc.Maintained, error)
	Compact(ctx context.Context) (mvcc.Maintained, error)
	// Sync writes the state of a node in memory to a data directory.
	Sync(ctx context.Context, dir string) (raftstore.Synced, error)
	Counts() mvcc.Counts
	// ClusterTime returns an estimate of the cluster time, in nanoseconds, to show how long something
	// has to live.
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
	// Degraded returns an error if this node is repairing its files.
	Degraded() error
	// Ready is nil if a leader is known and this node is caught up.
	Ready(ctx context.Context) error
}

// Node has all of these methods.
type Node interface {
	Writer
	Reader
	Engine
	Raft
	Backuper
	// ACL returns the tokens and policies at the newest published index, and a channel that is closed when
	// they change.
	ACL() (*acl.State, <-chan struct{})
}

// View is one version of the data. Close it soon, because it prevents compaction.
type View interface {
	Index() uint64
	KV(key []byte) (*record.KV, error)
	// DeletedAt returns the index at which a key was deleted; 0 if it exists, or if the history has no deletion.
	DeletedAt(key []byte) (uint64, error)
	// AppliedAt returns about when this node applied an index; zero if it does not know.
	AppliedAt(index uint64) time.Time
	// Scan and ScanKeys visit stored keys from start on; mvcc.ErrStop ends them.
	Scan(prefix, start []byte, fn func(key, value []byte) error) error
	ScanKeys(prefix, start []byte, fn func(key []byte) error) error
	// The methods from Instances to Time read the registry.
	Instances(name string) ([]registry.Instance, error)
	// Instance returns one instance without its lease; nil if there is none.
	Instance(name, id string) (*record.Service, error)
	ServiceGone(name string) (bool, error)
	Services(fn func(registry.Instance) error) error
	Session(id string) (s *record.Session, deadline int64, err error)
	Sessions(fn func(s *record.Session, deadline int64) error) error
	// Held visits the keys that a session holds.
	Held(session string, fn func(key []byte) error) error
	NodeChecks(node string, fn func(node string, c *record.Check) error) error
	// Nodes are those that services and checks belong to; UserEvents the newest events, the oldest first.
	Nodes() ([]*record.Node, error)
	UserEvents() ([]*record.UserEvent, error)
	// Time is the newest cluster time that the state knows, in nanoseconds.
	Time() (int64, error)
	// VerifyTables reads everything that a scan of the stored keys with prefix needs (nil = all keys), and
	// returns an error if a scan may have missed something.
	VerifyTables(ctx context.Context, prefix []byte) error
	Close()
}

// Subscription is a cursor over the changes that match a filter.
type Subscription interface {
	// Next returns the events of complete indexes in order, and the index up to which there are no
	// others.
	Next(ctx context.Context) ([]fsm.Event, uint64, error)
	// Progress returns the index up to which Next has returned everything; it also grows while nothing
	// matches.
	Progress() uint64
	Close()
}

// Cluster manages the membership; *cluster.Manager implements it.
type Cluster interface {
	Status(ctx context.Context) cluster.Status
	Peers(ctx context.Context) []cluster.Peer
	LeaderInfo() (cluster.LeaderInfo, error)
	Join(ctx context.Context, r cluster.JoinRequest) (cluster.JoinResponse, error)
	// SendJoin makes this node join the cluster of the node at an API address.
	SendJoin(ctx context.Context, addr string) (cluster.JoinResponse, error)
	Bootstrap(ctx context.Context, r cluster.BootstrapRequest) (cluster.BootstrapResponse, error)
	Leave(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) (newLeader string, err error)
	TakeSnapshot(ctx context.Context) (index uint64, err error)
	// Trouble returns an error if this node must not get requests although Raft may work.
	Trouble() error
}

// NodeOf returns the node of a store, for other servers of its data.
func NodeOf(store *raftstore.Store) Node { return storeNode{store} }

// storeNode adapts *raftstore.Store to Node.
type storeNode struct{ *raftstore.Store }

func (n storeNode) View(ctx context.Context, o raftstore.ReadOptions) (View, raftstore.ReadInfo, error) {
	v, info, err := n.Store.View(ctx, o)
	if err != nil {
		return nil, info, err // a nil *mvcc.View in a View would not be nil
	}
	return registry.Of(v), info, nil
}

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
func (n storeNode) CollectGarbage(ctx context.Context) (mvcc.Maintained, error) {
	return n.DB().CollectGarbage(ctx)
}

// Compact returns a distinct error if the compaction has not begun, because then none continues in the
// background.
func (n storeNode) Compact(ctx context.Context) (mvcc.Maintained, error) {
	m, err := n.Store.Compact(ctx)
	if errors.Is(err, raftstore.ErrNotReady) {
		err = errNotCompacted
	}
	return m, err
}

func (n storeNode) Counts() mvcc.Counts { return n.DB().Counts() }
