// Package engineapi serves programs that embed Konsul. It implements the interface Engine of
// server/persistence, which documents the contract. The storage engine is in internal/persistence.
//
// Every Engine runs on a raftstore.Store: reads are linearizable, and a write is one log entry. New
// uses the store of a node, and Open creates an embedded store, which has no ports. See "Embedded
// stores" in raftstore/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package engineapi

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore"
)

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
}

// program is the identity for the writes of an Engine. The program runs in the process of the node,
// and needs no token.
var program = acl.Unrestricted("embedding program")

// Engine is persistence.Exporter on a store.
type Engine struct {
	store  *raftstore.Store
	opts   Options
	closed atomic.Bool

	// embedded is set if the store belongs to this Engine, and has no other members.
	embedded bool
	// writing counts the bytes of the writes in progress on an embedded store; see beginWrite.
	writing *semaphore.Weighted
}

// New returns an Engine on a node.
func New(store *raftstore.Store, o Options) *Engine {
	if o.Context == nil {
		o.Context = context.Background()
	}
	return &Engine{store: store, opts: o}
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

// read calls fn with a view that has every write that was acknowledged before.
func (e *Engine) read[T any](fn func(*mvcc.View) (T, error)) (T, error) {
	var none T
	if e.isClosed() {
		return none, mvcc.ErrClosed
	}
	var o raftstore.ReadOptions
	if e.embedded {
		// The only member applies each write before it acknowledges it, so it is never stale.
		o.Consistency = raftstore.Stale
	}
	v, _, err := e.store.View(e.opts.Context, o)
	if err != nil {
		return none, e.convert(err)
	}
	defer v.Close()
	result, err := fn(v)
	if err != nil {
		return none, convertFileError(err)
	}
	return result, nil
}

// propose applies a command. Its result is an error unless the code is OK or listed in also.
func (e *Engine) propose(m proto.Message, also ...command.Result_Code) error {
	end := e.beginWrite(proto.Size(m))
	defer end()
	if err := e.writable(); err != nil {
		return err
	}
	res, err := e.store.Apply(e.opts.Context, raftstore.Proposal{Command: m, By: program, Tenant: fair.System})
	if err != nil {
		return e.convert(err)
	}
	if res.Code != command.Result_OK && !slices.Contains(also, res.Code) {
		return fmt.Errorf("write refused: %v", res.Code)
	}
	return nil
}
