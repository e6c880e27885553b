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

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/audit"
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
	cfg  Config
	role role
	// node and cluster are for the steps that use the log or the engine. A host agent has neither,
	// and none of its operations takes such a step.
	node    Node
	cluster Cluster

	// confirmed is when this node last had all acknowledged writes for certain.
	confirmed mono.Instant
	long      longRequests
	// stopping ends with Drain.
	stopping context.Context
	drain    context.CancelFunc
}

// NewBackend returns the backend of a server. It starts no goroutine.
func NewBackend(cfg Config, node Node, cl Cluster) *Backend {
	b := newBackend(cfg, serverRole{node})
	b.node = node
	b.cluster = cl
	return b
}

// NewAgentBackend returns the backend of a host agent. It starts no goroutine.
func NewAgentBackend(cfg Config, agent Agent) *Backend { return newBackend(cfg, agentRole{agent}) }

func newBackend(cfg Config, r role) *Backend {
	b := &Backend{cfg: cfg, role: r}
	b.long = longRequests{backend: b, open: make(map[*longRequest]struct{})}
	b.stopping, b.drain = context.WithCancel(context.Background())
	return b
}

// Config returns the shared settings. The caller must not change them.
func (b *Backend) Config() *Config { return &b.cfg }

// NodeID returns the id of this node.
func (b *Backend) NodeID() string { return b.role.nodeID() }

// ClusterID returns the id of the cluster to which this node's indexes belong. It is empty on a
// node that is in no cluster yet, and on a host agent.
func (b *Backend) ClusterID() string { return b.role.clusterID() }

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
