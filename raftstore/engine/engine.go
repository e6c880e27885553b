// Package engine offers a node of a cluster as a persistence.Engine: reads are linearizable, and a
// write is one log entry.
package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore"
)

// ErrUnavailable wraps the reasons for which the cluster has not applied a valid call.
var ErrUnavailable = errors.New("cluster is unavailable")

// Options configure an Engine. All are optional.
type Options struct {
	// Context closes the Engine when it ends, and cancels the calls in progress.
	Context context.Context
	// MayWrite returns an error while the node must refuse writes.
	MayWrite func() error
	// BackupDir is the only directory in which backups are put; "" = anywhere.
	BackupDir string
	// Keys encrypt backups; nil for none.
	Keys *encryption.FileKeys
	// CheckFreeSpace, if not nil, returns an error if a directory has too little free space for a
	// backup. See raftstore.BackupSpaceCheck.
	CheckFreeSpace func(dir string) error
}

// Engine is persistence.Engine on any node of a cluster. Close closes the Engine, not the node.
type Engine struct {
	store  *raftstore.Store
	opts   Options
	closed atomic.Bool

	persistence.Common
}

var (
	_ persistence.Engine   = (*Engine)(nil)
	_ persistence.Exporter = (*Engine)(nil)
)

// New returns an Engine on a node.
func New(store *raftstore.Store, o Options) *Engine {
	if o.Context == nil {
		o.Context = context.Background()
	}
	e := &Engine{store: store, opts: o}
	// The node's clock decides when a service expires, so no deadline that is still stored has
	// passed.
	e.Common = persistence.NewCommon(e.view, e.apply, func() int64 { return 0 })
	return e
}

func (e *Engine) isClosed() bool { return e.closed.Load() || e.opts.Context.Err() != nil }

func (e *Engine) writable() error {
	if e.isClosed() {
		return mvcc.ErrClosed
	}
	if e.opts.MayWrite == nil {
		return nil
	}
	if err := e.opts.MayWrite(); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}

func (e *Engine) view() (*mvcc.View, error) {
	if e.isClosed() {
		return nil, mvcc.ErrClosed
	}
	v, _, err := e.store.View(e.opts.Context, raftstore.ReadOptions{})
	return v, e.convert(err)
}

// apply proposes ops as one entry.
func (e *Engine) apply(ops ...persistence.Op) error {
	if len(ops) == 0 && !e.isClosed() {
		return nil
	}
	txn := &command.Txn{}
	for _, o := range ops {
		op := &command.Op{Kind: command.Op_SET, Key: []byte(o.Key), Value: o.Value}
		if o.Delete {
			op.Kind = command.Op_DELETE
		}
		txn.Then = append(txn.Then, op)
	}
	return e.propose(command.Type_TYPE_TXN, txn)
}

// propose applies a command; any other result than OK or one of also is an error.
func (e *Engine) propose(t command.Type, m proto.Message, also ...command.Result_Code) error {
	if err := e.writable(); err != nil {
		return err
	}
	res, err := e.store.Apply(e.opts.Context, t, m, "")
	if err != nil {
		return e.convert(err)
	}
	if res.Code != command.Result_OK && !slices.Contains(also, res.Code) {
		return fmt.Errorf("write refused: %v", res.Code)
	}
	return nil
}

// convert converts an error to the engine's own, where it has one.
func (e *Engine) convert(err error) error {
	var limit *command.LimitError
	switch {
	case err == nil, errors.Is(err, raftstore.ErrOutcomeUnknown):
		return err
	case errors.As(err, &limit):
		return fmt.Errorf("%w: %w", keys.ErrEntryTooLarge, err)
	case e.isClosed(): // ErrShuttingDown is no proof of that: it may come from the leader
		return fmt.Errorf("%w: %w", mvcc.ErrClosed, err)
	case raftstore.NotApplied(err):
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}

// ImportData implements persistence.Exporter; each batch is an entry of the log.
func (e *Engine) ImportData(data map[string]any) error { return persistence.ImportData(data, e) }

// The engine's services are instances whose id is the name, with data that is not
// interpreted. They live in cluster time, like all others.

// SetService implements persistence.Engine.
func (e *Engine) SetService(name string, data []byte, ttl time.Duration) error {
	if err := keys.CheckService(name, data, ttl); err != nil {
		return err
	}
	return e.propose(command.Type_TYPE_SERVICE_SET, &record.Service{Name: name, Id: name, Ttl: int64(ttl), Data: data})
}

// DeleteService implements persistence.Engine.
func (e *Engine) DeleteService(name string) error {
	if err := keys.CheckName(name); err != nil {
		return err
	}
	return e.propose(command.Type_TYPE_SERVICE_DELETE, &command.ServiceDelete{Name: name}, command.Result_SERVICE_NOT_FOUND)
}

// Close implements persistence.Engine: the node keeps running.
func (e *Engine) Close() error {
	e.closed.Store(true)
	return nil
}
