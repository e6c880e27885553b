// Package admin has the operations of operators: on the members of the cluster, and on this node's
// health, engine, profiles and log.
//
// This package is not meant for other modules: its API may change in any release.
package admin

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/service/request"
)

// Config configures an Admin. Zero values mean the defaults.
type Config struct {
	// SharedProcess refuses profiles and changes of the log level, because the process and the
	// logger belong to a program that embeds the node.
	SharedProcess bool
	// Timeout bounds joining, leaving, transfers, and the wait for the index of a digest. Default
	// 60 s.
	Timeout time.Duration
	// HealthTimeout bounds the checks of readiness and health. It is at least 800 ms.
	HealthTimeout time.Duration
	// MetricsPublic opens the metrics and the health report to callers without a token.
	MetricsPublic bool

	// Version is the version of the program.
	Version string
	// Options is the node's configuration as YAML, for Admin.Options. It must have no secret.
	Options string
	// PersistenceType is "badger" or "memory"; default "badger".
	PersistenceType string
	// RaftDir, SnapshotDir and BackupDir are the directories whose sizes the health report has;
	// empty = none.
	RaftDir, SnapshotDir, BackupDir string
	// ReplacedDir has the states that restores have replaced. They count as snapshots.
	ReplacedDir string
	// MoveTo is the data directory that a node in memory can move to; empty on any other node.
	MoveTo string

	// Warnings describes an unsafe configuration for the health report. It may be nil.
	Warnings func() []string
	// Trouble returns a fault of a node that still serves, for the health report. It may be nil.
	Trouble func() error
}

// Node has the methods of a node that Admin uses.
type Node interface {
	Storage
	Raft
}

// Storage is this node's storage engine.
type Storage interface {
	WaitPublished(ctx context.Context, index uint64) error
	ViewAt(index uint64) (request.View, error)
	Digest(ctx context.Context, index uint64) (sum [32]byte, records uint64, err error)
	Usage() (mvcc.Usage, error)
	Disk() *disk.Monitor
	History() *history.History
	CollectGarbage(ctx context.Context) (mvcc.Maintained, error)
	// Compact first drops the history, unless drop is nil.
	Compact(ctx context.Context, drop *raftstore.Drop) (mvcc.Maintained, error)
	// Sync writes the state of a node in memory to a data directory.
	Sync(ctx context.Context, dir string) (raftstore.Synced, error)
	Counts() store.Counts
	// LatestRegistry is registry.Follower.Latest.
	LatestRegistry() *registry.State
	// RegistryUsage returns the cost of the registry and its quota, in bytes; quota 0 = none.
	RegistryUsage() (used, quota uint64)
}

// Raft is this node's state in the cluster.
type Raft interface {
	State() string
	CommitIndex() uint64
	AppliedIndex() uint64
	// Degraded returns an error if this node is repairing its files, has a slow disk, or differs
	// from another member.
	Degraded() error
	// Stalled returns an error if this node stores no entries, because its disk hangs or fails.
	Stalled() error
	// Ready is nil if a leader is known and this node is caught up.
	Ready(ctx context.Context) error
	// HistoryReady returns an error while a new node copies the history.
	HistoryReady() error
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

// Admin has the operations on the cluster and on this node. A change of the membership or of the
// leader is committed when its operation returns. After Config.Timeout its outcome is unknown.
type Admin struct {
	cfg     Config
	backend *request.Backend
	node    Node
	cluster Cluster

	// digests allows one digest at a time.
	digests *fair.Pool
	// moving is set when Configure has allowed Sync.
	moving atomic.Bool
	// withdrawn is set by Withdraw.
	withdrawn atomic.Bool

	checkMu sync.Mutex
	// check is the newest check of the engine; see startEngineCheck.
	check *engineCheck
}

// New returns the operations on a node and its cluster.
func New(cfg Config, b *request.Backend, node Node, cl Cluster) *Admin {
	cfg.Timeout = cmp.Or(cfg.Timeout, time.Minute)
	cfg.HealthTimeout = max(cfg.HealthTimeout, minHealthTimeout)
	cfg.Version = cmp.Or(cfg.Version, "unknown")
	cfg.PersistenceType = cmp.Or(cfg.PersistenceType, "badger")
	return &Admin{cfg: cfg, backend: b, node: node, cluster: cl, digests: fair.NewPool(1)}
}

// Config returns the configuration with its defaults. The caller must not change it.
func (a *Admin) Config() *Config { return &a.cfg }
