// Package service has the operations of a node, with their authorization and their audit.
//
// The native API, Consul's API, DNS and the console are surfaces: they decode a request, call an
// operation with a [Caller], and encode the result. No surface decides about permissions or health,
// and this package does not know HTTP. See DESIGN.md.
package service

import (
	"cmp"
	"context"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/api/audit"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/mono"
)

// Config configures a Service. Zero values mean the defaults.
type Config struct {
	// ACL makes requests need tokens. Without it every caller may do everything, except to manage
	// tokens.
	ACL bool
	// MetricsPublic opens the metrics and the health report to callers without a token.
	MetricsPublic bool
	// Audit gets a line for each write and each refusal; nil = none.
	Audit *audit.Log

	// WriteTimeout bounds one write; after it the outcome is unknown. Default 10 s.
	WriteTimeout time.Duration
	// ReadTimeout bounds the wait of a linearizable read for a leader and for this node to catch
	// up. Default 10 s.
	ReadTimeout time.Duration
	// AdminTimeout bounds joining, leaving, transfers, snapshots and digests. Default 60 s.
	AdminTimeout time.Duration
	// HealthTimeout bounds the checks of readiness and health. It is at least healthTimeout.
	HealthTimeout time.Duration

	// RegistrationWait is how long after the start requests to the catalog wait for this node's
	// record. Clients expect a node that responds to be in the catalog. 0 = they do not wait.
	RegistrationWait time.Duration

	// Version is the program's.
	Version string
	// Options is the node's configuration as YAML, for Admin.Options. It must have no secret.
	Options string
	// PersistenceType is "badger" or "memory"; default "badger".
	PersistenceType string
	// RaftDir, SnapshotDir and BackupDir are the directories whose sizes the health report has;
	// empty = none.
	RaftDir, SnapshotDir, BackupDir string
	// MoveTo is the data directory that a node in memory can move to; empty on any other node.
	MoveTo string
	// Data configures backup and restore.
	Data DataConfig

	// Warnings describes an unsafe configuration for the health report. It may be nil.
	Warnings func() []string
	// Trouble returns a fault of a node that still serves, for the health report. It may be nil.
	Trouble func() error

	Logger hclog.Logger
}

// DataConfig configures backups. Without a Dir this node has no backup directory.
type DataConfig struct {
	Dir *backup.Dir
	// Schedule supplies the destination for the list of backups. It may be nil or turned off.
	Schedule *backup.Schedule
	// SpoolDir stores uploads until they are verified; default: the system's temporary directory.
	SpoolDir string
	// Timeout bounds one backup or restore. Default 1 h.
	Timeout time.Duration
}

func (c Config) withDefaults() Config {
	c.HealthTimeout = max(c.HealthTimeout, healthTimeout)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, 10*time.Second)
	c.ReadTimeout = cmp.Or(c.ReadTimeout, 10*time.Second)
	c.AdminTimeout = cmp.Or(c.AdminTimeout, time.Minute)
	c.Version = cmp.Or(c.Version, "unknown")
	c.PersistenceType = cmp.Or(c.PersistenceType, "badger")
	c.Data.SpoolDir = cmp.Or(c.Data.SpoolDir, os.TempDir())
	c.Data.Timeout = cmp.Or(c.Data.Timeout, time.Hour)
	c.Logger = cmp.Or(c.Logger, hclog.NewNullLogger()).Named("api")
	return c
}

// Service has the operations of one node, by subject. It is safe for concurrent use.
type Service struct {
	KV       *KV
	Registry *Registry
	Sessions *Sessions
	Tokens   *Tokens
	Admin    *Admin

	cfg     Config
	node    Node
	cluster Cluster   // nil on a host agent
	host    HostStore // nil on a server

	// confirmed is when this node last had all acknowledged writes for certain.
	confirmed mono.Instant
	long      longRequests
	watches   atomic.Int64 // open ones
	// stopping ends with Drain.
	stopping context.Context
	drain    context.CancelFunc
	// withdrawn is set by Withdraw.
	withdrawn atomic.Bool
}

// New returns the operations of a node. It starts no goroutine.
func New(cfg Config, node Node, cl Cluster) *Service {
	s := &Service{cfg: cfg.withDefaults(), node: node, cluster: cl}
	s.long.s, s.long.open = s, make(map[*longRequest]struct{})
	s.stopping, s.drain = context.WithCancel(context.Background())
	s.KV = &KV{s: s}
	s.Registry = newRegistry(s)
	s.Sessions = &Sessions{s: s}
	s.Tokens = &Tokens{s: s}
	s.Admin = newAdmin(s)
	return s
}

// Config returns the configuration with its defaults. The caller must not change it.
func (s *Service) Config() *Config { return &s.cfg }

// NodeID returns the id of this node.
func (s *Service) NodeID() string { return s.node.NodeID() }

// Withdraw makes the node not ready, so that load balancers choose other nodes. All requests
// continue to work.
func (s *Service) Withdraw() { s.withdrawn.Store(true) }

// Drain ends watches, blocking reads and jobs, and makes the node not ready.
func (s *Service) Drain() { s.drain() }

// Draining reports whether Drain was called.
func (s *Service) Draining() bool { return s.stopping.Err() != nil }

// untilDrained returns a context that also ends with Drain. The caller must cancel it.
func (s *Service) untilDrained(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.stopping, func() { cancel(ErrDraining) })
	return ctx, func(err error) { stop(); cancel(err) }
}
