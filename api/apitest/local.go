// Package apitest is the test kit of the API: a node without a log, test doubles with function
// fields, and a client that returns responses unchanged.
//
// This package is not meant for other modules: its API may change in any release.
package apitest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// LocalID is the node id of a Local.
const LocalID = "local"

// Local is a service.Node with a real state machine and engine in memory, and a counter instead of
// the Raft log. It leads a cluster of one node. Cluster time changes only with Advance and Sleep.
type Local struct {
	*fsmtest.Machine
	service.Storage
	// Queue has the sessions that wait for locks.
	Queue *fsm.LockQueue

	mu  sync.Mutex
	now atomic.Int64

	// Quota is that of the registry; 0 = none.
	Quota atomic.Uint64

	// Wall is the clock that timestamps entries; nil = time.Now. A test may set it while no write
	// runs.
	Wall func() time.Time

	unreadable atomic.Value // error
}

// NewLocal makes a Local, closed at the end of the test.
func NewLocal(t testing.TB) *Local {
	t.Helper()
	return NewLocalWithHistory(t, history.Limits{})
}

// NewLocalWithHistory is NewLocal with other limits of the history.
func NewLocalWithHistory(t testing.TB, limits history.Limits) *Local {
	t.Helper()
	o := mvcc.Options{InMemory: true, History: mvcc.History{NoWatermarkDelay: true, Limits: limits}}
	l := &Local{Machine: fsmtest.Open(t, o)}
	l.Storage = l.DB
	l.Queue = fsm.NewLockQueue(l.FSM, l.ClusterTime)
	l.now.Store(int64(time.Minute)) // the cluster is not new
	l.Apply0(&command.ClusterInit{ClusterId: "test"}, command.Type_TYPE_CLUSTER_INIT)
	return l
}

func (l *Local) wallTime() time.Time {
	if l.Wall == nil {
		return time.Now()
	}
	return l.Wall()
}

// StopClock gives all further writes the same time, for tests that compare complete responses. It
// returns that time as a field of JSON, after a comma.
func (l *Local) StopClock() string {
	now := l.wallTime()
	l.Wall = func() time.Time { return now }
	return `,"time":"` + wire.FormatTime(now) + `"`
}

// Apply0 applies a command without an idempotency key.
func (l *Local) Apply0(m proto.Message, t command.Type) *command.Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.do(fsmtest.Command{Type: t, Message: m})
}

// do applies a command stamped with the cluster's time; mu is held.
func (l *Local) do(c fsmtest.Command) *command.Result {
	entry := l.Entry(c)
	entry.Extensions = command.Stamp{Cluster: l.now.Load(), Wall: record.WallMicros(l.wallTime())}.Encode()
	return l.FSM.Apply(entry).(*command.Result)
}

// Advance advances cluster time and ends everything that is due.
func (l *Local) Advance(d time.Duration) {
	l.now.Add(int64(d))
	for l.Apply0(&command.Tick{}, command.Type_TYPE_TICK).More {
	}
}

// Sleep advances cluster time without a log entry.
func (l *Local) Sleep(d time.Duration) { l.now.Add(int64(d)) }

// RaiseWatermark makes the newest index the GC watermark, so that reads of earlier states use the
// history.
func (l *Local) RaiseWatermark(t testing.TB) {
	t.Helper()
	index := l.Published()
	if err := errors.Join(l.DB.Store().WaitSwept(t.Context()), l.DB.MakeDurable(t.Context(), index)); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the views of earlier requests to close", func() bool {
		l.DB.AdvanceWatermark(index)
		return l.DB.Watermark() == index
	})
}

// DropHistory applies an entry that begins a new history, and returns its index.
func (l *Local) DropHistory() uint64 {
	return l.Apply0(&command.HistoryDrop{}, command.Type_TYPE_HISTORY_DROP).Index
}

// ClusterTime implements service.Node.
func (l *Local) ClusterTime() int64 { return l.now.Load() }

// Apply implements service.Node: it validates as raftstore does.
func (l *Local) Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
	t := command.TypeOf(p.Command)
	if err := command.Validate(t, p.Command); err != nil {
		return nil, err
	}
	if !p.By.MayPropose() {
		return nil, command.ErrNoIdentity
	}
	if p.CheckClient != nil {
		if err := p.CheckClient(); err != nil {
			return nil, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	res := l.do(fsmtest.Command{
		Type: t, Message: p.Command, Key: p.IdempotencyKey, Request: p.RequestHash, Quota: l.Quota.Load(),
		Token: p.By.ID(), TokenVersion: p.By.Version, Operator: p.By.IsOperator(), StatedName: p.StatedName,
	})
	if txn, ok := p.Command.(*command.Txn); ok {
		return res, l.CountDeleted(ctx, txn, res)
	}
	return res, nil
}

// Readable implements service.Node.
func (l *Local) Readable() error {
	err, _ := l.unreadable.Load().(error)
	return err
}

// SetUnreadable makes Readable return err from now on.
func (l *Local) SetUnreadable(err error) { l.unreadable.Store(err) }

// View implements service.Node.
func (l *Local) View(_ context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
	v, err := l.open(o.At)
	if err != nil {
		return nil, raftstore.ReadInfo{}, err
	}
	return v, raftstore.ReadInfo{Index: v.Index(), Leader: LocalID}, nil
}

// ReadLock implements service.Node.
func (l *Local) ReadLock(
	_ context.Context, _ raftstore.Consistency, key []byte, session string,
) (fsm.LockState, error) {
	v, err := l.DB.View()
	if err != nil {
		return fsm.LockState{}, err
	}
	defer v.Close()
	return fsm.ReadLock(v, key, session, l.ClusterTime())
}

// AwaitLock implements service.Node.
func (l *Local) AwaitLock(ctx context.Context, key []byte, session string) (bool, error) {
	return l.Queue.Await(ctx, key, session) == nil, nil
}

func (l *Local) open(at uint64) (*registry.StateView, error) {
	if at == 0 {
		return l.FSM.Registry().Open()
	}
	v, err := l.DB.ViewAt(at)
	if err != nil {
		return nil, err
	}
	return l.FSM.Registry().At(v), nil
}

// Newest implements service.Node.
func (l *Local) Newest() (service.StateView, error) { return l.open(0) }

// LatestRegistry implements service.Node.
func (l *Local) LatestRegistry() *registry.State { return l.FSM.Registry().Latest() }

// ReadIndex implements service.Node.
func (l *Local) ReadIndex(context.Context) (uint64, error) { return l.DB.Published(), nil }

// ViewAt implements service.Node.
func (l *Local) ViewAt(index uint64) (service.View, error) {
	v, err := l.DB.ViewAt(index)
	if err != nil {
		return nil, err
	}
	return registry.Of(v), nil
}

// RegistryAt implements service.Node.
func (l *Local) RegistryAt(index uint64) (service.View, error) {
	v, err := l.DB.RegistryAt(index)
	if err != nil {
		return nil, err
	}
	return registry.Of(v), nil
}

// Subscribe implements service.Node.
func (l *Local) Subscribe(f fsm.Filter, from uint64) (service.Subscription, error) {
	s, err := l.FSM.Subscribe(f, from)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Compact implements service.Node.
func (l *Local) Compact(ctx context.Context, drop *raftstore.Drop) (mvcc.Maintained, error) {
	if drop != nil {
		if _, err := drop.Propose(ctx, l.Apply); err != nil {
			return mvcc.Maintained{}, err
		}
	}
	return l.DB.Compact(ctx)
}

// Sync implements service.Node; it writes nothing.
func (l *Local) Sync(_ context.Context, dir string) (raftstore.Synced, error) {
	counts := l.DB.Counts()
	return raftstore.Synced{Dir: dir, Index: l.DB.Published(), Keys: counts.Keys, Services: counts.Services}, nil
}

// RegistryUsage implements service.Node.
func (l *Local) RegistryUsage() (used, quota uint64) {
	bytes, _ := l.DB.RegistryBytes()
	return uint64(bytes), l.Quota.Load()
}

// NodeID and the methods below implement admin.Raft with the results of a healthy leader.
func (l *Local) NodeID() string { return LocalID }

// ClusterID implements service.Node.
func (l *Local) ClusterID() string { return "test" }

// Leader implements service.Node.
func (l *Local) Leader() (id, addr string, ok bool) { return LocalID, "127.0.0.1:7000", true }

// State implements service.Node.
func (l *Local) State() string { return "leader" }

// Term implements service.Node.
func (l *Local) Term() uint64 { return 1 }

// CommitIndex implements service.Node.
func (l *Local) CommitIndex() uint64 { return l.DB.Published() }

// AppliedIndex implements service.Node.
func (l *Local) AppliedIndex() uint64 { return l.DB.Published() }

// LastContact implements service.Node.
func (l *Local) LastContact() time.Duration { return 0 }

// Ready implements service.Node.
func (l *Local) Ready(context.Context) error { return nil }

// HistoryReady implements service.Node.
func (l *Local) HistoryReady() error { return nil }

// Degraded implements service.Node.
func (l *Local) Degraded() error { return nil }

// Stalled returns nil: a Local has no log.
func (l *Local) Stalled() error { return nil }
