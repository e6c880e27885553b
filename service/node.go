package service

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/backups"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
	"github.com/neogan74/konsul/service/tokens"
	"github.com/neogan74/konsul/service/watches"
)

// Node has the methods of a node that the subjects use. NodeOf returns the real one, and tests use
// apitest.Local.
type Node interface {
	request.Node
	kv.Node
	registry.Node
	watches.Node
	tokens.Node
	backups.Node
	admin.Node
}

// NodeOf returns the node of a store.
func NodeOf(store *raftstore.Store) Node { return storeNode{store, store.DB()} }

// storeNode adapts *raftstore.Store to Node.
type storeNode struct {
	*raftstore.Store
	Storage
}

// Storage has the methods of Node that *mvcc.DB implements.
type Storage interface {
	Published() uint64
	ScanTime() time.Duration
	WaitPublished(ctx context.Context, index uint64) error
	Digest(ctx context.Context, index uint64) (sum [32]byte, records uint64, err error)
	Usage() (mvcc.Usage, error)
	Counts() store.Counts
	History() *history.History
	CollectGarbage(ctx context.Context) (mvcc.Maintained, error)
}

func (n storeNode) View(ctx context.Context, o raftstore.ReadOptions) (request.StateView, raftstore.ReadInfo, error) {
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

func (n storeNode) Newest() (request.StateView, error) { return n.FSM().Registry().Open() }

func (n storeNode) LatestRegistry() *registrystate.State { return n.FSM().Registry().Latest() }

func (n storeNode) ViewAt(index uint64) (request.View, error) {
	v, err := n.DB().ViewAt(index)
	if err != nil {
		return nil, err
	}
	return registrystate.Of(v), nil
}

func (n storeNode) RegistryAt(index uint64) (request.View, error) {
	v, err := n.DB().RegistryAt(index)
	if err != nil {
		return nil, err
	}
	return registrystate.Of(v), nil
}

func (n storeNode) WaitChange(ctx context.Context, after uint64, filters ...fsm.Filter) error {
	return n.FSM().WaitChange(ctx, after, filters...)
}

func (n storeNode) Subscribe(f fsm.Filter, from uint64) (request.Subscription, error) {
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

func (n storeNode) StaleACL() *acl.State { return n.FSM().StaleACL() }

func (n storeNode) RestoreIndex() uint64 { return n.FSM().RestoreIndex() }

func (n storeNode) Backup(
	ctx context.Context, w io.Writer, o raftstore.BackupOptions,
) (snapshot.Header, snapshot.Footer, error) {
	return n.Backups().Backup(ctx, w, o)
}

func (n storeNode) CollectGarbage(ctx context.Context) (mvcc.Maintained, error) {
	return n.Store.CollectGarbage(ctx)
}

// Compact returns a distinct error if the compaction has not begun, because then none continues in
// the background.
func (n storeNode) Compact(ctx context.Context, drop *raftstore.Drop) (m mvcc.Maintained, err error) {
	if drop != nil {
		m, err = n.DropHistory(ctx, *drop)
	} else {
		m, err = n.Store.Compact(ctx)
	}
	if errors.Is(err, raftstore.ErrNotReady) && errors.Is(err, context.DeadlineExceeded) {
		err = errNotCompacted
	}
	return m, err
}

var errNotCompacted = &apierror.Error{Code: "not_ready", RetryAfter: 60,
	Text: "nothing was compacted: a snapshot or another compaction must end first; " +
		"it continues in the background, try again later"}
