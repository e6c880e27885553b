package raftstore

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// Config configures a node. A zero field means the default that its comment gives.
type Config struct {
	// NodeID is the node's name in the cluster. The default is the id in the data directory, or
	// else a new random one. It is an error if the data directory has another id.
	NodeID string
	// DataDir holds all files of this node. It is created with mode 0700 if absent.
	DataDir string
	// BindAddr is host:port for the other nodes (127.0.0.1:7000). Port 0 picks a free port.
	BindAddr string
	// AdvertiseAddr is how the other nodes reach BindAddr, and by default equal to it. A host name
	// is stored without being resolved.
	AdvertiseAddr string

	// SyncWrites fsyncs the log before a write is acknowledged. Without it a power
	// cut may lose acknowledged writes, and a node that was not shut down cleanly
	// rebuilds its engine from its newest snapshot.
	SyncWrites bool

	// SegmentSize is the size of a file of the log, in bytes, preallocated (32 MiB,
	// less if that were more than a sixteenth of the disk).
	SegmentSize int

	// Encryption has the master keys of encryption at rest; nil for none. A data
	// directory is encrypted from its first start on, or never.
	Encryption *encryption.Keys

	// InMemory keeps nothing on disk: a cluster of one, for tests and trials.
	InMemory bool

	// Heartbeat is the time after which silence counts as a failure (1 s): a follower without
	// contact to the leader starts an election, and a leader that reaches no majority steps down.
	// The leader sends five to ten heartbeats in this time.
	Heartbeat time.Duration
	// Election is the time limit of the first attempt of an election on a fast disk (1 s). It is
	// raised to Heartbeat if it is less.
	Election time.Duration
	// CommitTimeout: an idle leader repeats its commit index after one to two times this interval
	// (50 ms).
	CommitTimeout time.Duration
	// RequestTimeout bounds a write or read whose context has no deadline (10 s).
	RequestTimeout time.Duration
	// ElectionWait bounds how long a request waits for a leader to appear (5 s).
	ElectionWait time.Duration
	// StallTimeout is how long a node waits before it takes a delay for a fault, if nothing else
	// shows one: for example, a message that stops in the middle (5 s).
	StallTimeout time.Duration

	// A snapshot is due when the log since the last one is as large as the state, and has 64 MiB or
	// SnapshotThreshold entries (8192). SnapshotInterval is the shortest time between two of them
	// (10 s). TrailingLogs entries below a snapshot stay in the log, for followers that lag
	// (10240). A busy node with ample disk space waits for a longer log.
	SnapshotThreshold uint64
	SnapshotInterval  time.Duration
	TrailingLogs      uint64
	// SnapshotRetention is how many snapshots are kept (2).
	SnapshotRetention int

	Badger  store.BadgerOptions
	History mvcc.History
	// MaintenanceInterval is how often the engine's garbage is collected and, if it is
	// worth it, its tables compacted. 0 = only on request.
	MaintenanceInterval time.Duration

	// MaxAppendEntries bounds the entries of one message and of one batch (512, at most 1024).
	MaxAppendEntries int
	// QueueDepth bounds the proposals in flight on this node (4096); more are ErrOverloaded.
	QueueDepth int
	// MinFreeSpace is the minimum free space, in bytes, of the data directory's disk: below it
	// this node refuses writes that add data. 0 = none.
	MinFreeSpace int64
	// RegistryQuota bounds the cost of the registry (keys.Cost) for the commands that this node
	// receives, in bytes. 0 = no bound.
	RegistryQuota uint64

	Logger hclog.Logger
	// Registerer gets this node's metrics; nil for none. Two nodes must not share one, because
	// a duplicate metric can panic. The metrics stay registered until the caller removes them.
	Registerer prometheus.Registerer
	// Fatal is called when this replica cannot continue; it must end the process. Nil: panic.
	Fatal func(error)
	// BootstrapToken is the SHA-256 of a random secret. It becomes the first token if the cluster
	// has had neither one nor a reset. Zero: a client creates the first token.
	BootstrapToken [sha256.Size]byte
	// BootstrapSignInKey is acl.SignInKey of that secret, or nil.
	BootstrapSignInKey []byte
	// TLS secures connections between nodes; nil for plain text.
	TLS *nodetls.Credentials
	// Network connects the nodes; nil for TCP.
	Network peer.Network
	// Wrap is for tests of networks; nil for none.
	Wrap peer.WrapFunc
	// WallClock gives entries their wall-clock time while this node leads; nil = time.Now.
	WallClock func() time.Time

	// embedded is set by OpenEmbedded.
	embedded bool

	// Only tests set the remaining fields.

	// now is the clock from which the leader counts cluster time, usually time.Now.
	now func() time.Time
	// beforeApply is called before each batch is applied.
	beforeApply func()
}

const defaultBindAddr = "127.0.0.1:7000"

// withDefaults returns a copy with every zero field filled.
func (c Config) withDefaults() Config {
	c.BindAddr = cmp.Or(c.BindAddr, defaultBindAddr)
	c.SnapshotThreshold = cmp.Or(c.SnapshotThreshold, 8192)
	c.SnapshotInterval = cmp.Or(c.SnapshotInterval, 10*time.Second)
	c.TrailingLogs = cmp.Or(c.TrailingLogs, 10240)
	c.SnapshotRetention = cmp.Or(c.SnapshotRetention, 2)
	c.Heartbeat = cmp.Or(c.Heartbeat, time.Second)
	c.Election = max(cmp.Or(c.Election, time.Second), c.Heartbeat)
	c.CommitTimeout = cmp.Or(c.CommitTimeout, 50*time.Millisecond)
	c.MaxAppendEntries = cmp.Or(c.MaxAppendEntries, 512)
	c.QueueDepth = cmp.Or(c.QueueDepth, 4096)
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 10*time.Second)
	c.ElectionWait = cmp.Or(c.ElectionWait, 5*time.Second)
	c.StallTimeout = cmp.Or(c.StallTimeout, 5*time.Second)
	if c.WallClock == nil {
		c.WallClock = time.Now
	}
	if c.now == nil {
		c.now = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	if c.Fatal == nil {
		c.Fatal = func(err error) { panic(err) }
	}
	return c
}

// Files returns the options of the node's files, for package offline.
func (c Config) Files() startup.Options {
	c = c.withDefaults()
	return startup.Options{
		DataDir:             c.dir(),
		NodeID:              c.NodeID,
		SyncWrites:          c.SyncWrites,
		SegmentSize:         c.SegmentSize,
		SnapshotRetention:   c.SnapshotRetention,
		Badger:              c.Badger,
		History:             c.History,
		MaintenanceInterval: c.MaintenanceInterval,
		Encryption:          c.Encryption,
		Registerer:          c.Registerer,
		Logger:              c.Logger,
		Fatal:               c.Fatal,
	}
}

// Address is the address that other nodes use, as far as it is configured.
func (c Config) Address() string { return cmp.Or(c.AdvertiseAddr, c.BindAddr, defaultBindAddr) }

// dir is the data directory, "" in memory.
func (c Config) dir() string {
	if c.InMemory {
		return ""
	}
	return c.DataDir
}

// validate names the first invalid field. Raft checks its own.
func (c Config) validate() error {
	switch {
	case c.DataDir == "" && !c.InMemory:
		return fmt.Errorf("%w: no data directory", ErrBadConfig)
	case len(c.NodeID) > 128:
		return fmt.Errorf("%w: node id is longer than 128 bytes", ErrBadConfig)
	case c.NodeID == datadir.EmbeddedID && !c.embedded:
		return fmt.Errorf("%w: the node id %q is reserved: choose another one", ErrBadConfig, c.NodeID)
	case c.SnapshotRetention < 1:
		return fmt.Errorf("%w: at least one snapshot must be kept", ErrBadConfig)
	case c.QueueDepth < 1:
		return fmt.Errorf("%w: the queue must hold at least one proposal", ErrBadConfig)
	case c.MinFreeSpace < 0:
		return fmt.Errorf("%w: the minimum free space is negative", ErrBadConfig)
	case c.SegmentSize != 0 && c.SegmentSize < startup.MinSegmentSize:
		return fmt.Errorf("%w: log segments must be at least 1 MiB", ErrBadConfig)
	}
	if err := c.Badger.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrBadConfig, err)
	}
	return nil
}
