// Package request has the steps that all operations share: it authorizes a caller, proposes its
// commands, opens its views, supervises its waits, and writes its line of the audit log.
//
// Surfaces cannot import this package, but they hold a [Caller] and a [Backend], and can call their
// methods. So each step that needs trust is a function: a surface cannot propose a command, change
// the required permission, or read without a filter. See ../../DESIGN.md.
package request

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/api/audit"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/internal/clock/mono"
)

// Config has the settings that all operations share. service.Config describes them, and supplies
// their defaults.
type Config struct {
	ACL                       bool
	Audit                     *audit.Log
	WriteTimeout, ReadTimeout time.Duration
	Logger                    hclog.Logger
}

// Backend is the state that all requests of one node share. It is safe for concurrent use.
type Backend struct {
	cfg     Config
	node    Node
	cluster Cluster   // nil on a host agent
	Host    HostStore // nil on a server

	// confirmed is when this node last had all acknowledged writes for certain.
	confirmed mono.Instant
	long      longRequests
	// stopping ends with Drain.
	stopping context.Context
	drain    context.CancelFunc
}

// NewBackend returns the backend of a node. It starts no goroutine.
func NewBackend(cfg Config, node Node, cl Cluster) *Backend {
	b := &Backend{cfg: cfg, node: node, cluster: cl}
	b.long = longRequests{backend: b, open: make(map[*longRequest]struct{})}
	b.stopping, b.drain = context.WithCancel(context.Background())
	return b
}

// Config returns the shared settings. The caller must not change them.
func (b *Backend) Config() *Config { return &b.cfg }

// NodeID returns the id of this node.
func (b *Backend) NodeID() string { return b.node.NodeID() }

// Drain ends watches, blocking reads and jobs, and makes the node not ready.
func (b *Backend) Drain() { b.drain() }

// Draining reports whether Drain was called.
func (b *Backend) Draining() bool { return b.stopping.Err() != nil }

// UntilDrained returns a context that also ends with Drain. The caller must cancel it.
func (b *Backend) UntilDrained(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(b.stopping, func() { cancel(apierror.ErrDraining) })
	return ctx, func(err error) { stop(); cancel(err) }
}
