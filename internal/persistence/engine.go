// Package persistence has the engine API for programs that embed Konsul: Engine, Transaction and
// Config, and the two engines that work without a cluster, in memory and in a directory. They are
// thin: package mvcc stores the data.
package persistence

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// Engine is a store of keys and services. MemoryEngine, BadgerEngine and the
// replicated store of raftstore implement it, and pass the same tests: enginetest.
//
// Keys are 1 to MaxKeyLen bytes of any kind, values 0 to MaxValueLen. Slices given
// to an Engine are copied before the call returns; slices that it returns belong
// to the caller. Any goroutine may call all methods.
type Engine interface {
	// Get returns the value of key, not nil, or ErrKeyNotFound.
	Get(key string) ([]byte, error)
	Set(key string, value []byte) error
	// Delete removes key; an absent key is no error.
	Delete(key string) error
	// List returns the keys that begin with prefix, in byte order.
	List(prefix string) ([]string, error)

	// GetService returns the data of a service, or ErrServiceNotFound or ErrServiceExpired.
	GetService(name string) ([]byte, error)
	SetService(name string, data []byte, ttl time.Duration) error
	DeleteService(name string) error
	ListServices() ([]string, error)

	// BatchSet and BatchDelete are atomic, for readers and after a crash; they take
	// at most MaxOps keys and MaxEntryBytes.
	BatchSet(items map[string][]byte) error
	BatchDelete(keys []string) error

	Close() error
	// Backup saves the state of one moment in a file, which it replaces if it exists,
	// while reads and writes continue. The file is durable on return. path must lie in
	// the backup directory, if the engine has one.
	Backup(path string) error
	// Restore replaces everything with the content of a backup of this engine or of another. A file
	// that is damaged or not a backup changes nothing.
	Restore(path string) error

	BeginTx() (Transaction, error)
}

// Transaction collects writes that Commit applies together, in order, or not at all. Nothing is
// read or locked before. It is not safe for concurrent use.
type Transaction interface {
	Set(key string, value []byte) error
	Delete(key string) error
	// Commit applies the writes and ends the transaction.
	Commit() error
	// Rollback drops the writes. It may be called at any time, even after Commit, and more than
	// once; it has no effect on committed writes.
	Rollback() error
}

// Config selects an engine.
type Config struct {
	Enabled    bool   // false: in memory, whatever Type says
	Type       string // TypeMemory or TypeBadger
	DataDir    string // where BadgerEngine keeps its files
	BackupDir  string // where backups go
	SyncWrites bool   // fsync each write
	WALEnabled bool   // must be true with TypeBadger
}

// The values of Config.Type.
const (
	TypeMemory = "memory"
	TypeBadger = "badger"
)

// NewEngine returns the engine that cfg describes.
func NewEngine(cfg Config, log hclog.Logger) (Engine, error) {
	switch {
	case cfg.Type != TypeMemory && cfg.Type != TypeBadger && (cfg.Enabled || cfg.Type != ""):
		return nil, fmt.Errorf("%w: unknown type %q, it must be %q or %q", mvcc.ErrBadConfig, cfg.Type, TypeBadger, TypeMemory)
	case !cfg.Enabled || cfg.Type == TypeMemory:
		e := NewMemoryEngine()
		e.backupDir = cfg.BackupDir
		return e, nil
	case !cfg.WALEnabled:
		return nil, fmt.Errorf("%w: wal_enabled=false is not supported with type %q: Badger always writes its log; "+
			"for speed without durability use sync_writes=false", mvcc.ErrBadConfig, TypeBadger)
	case cfg.DataDir == "":
		return nil, fmt.Errorf("%w: type %q needs a data directory", mvcc.ErrBadConfig, TypeBadger)
	}
	e, err := NewBadgerEngine(cfg.DataDir, cfg.SyncWrites, log)
	if err != nil {
		return nil, err
	}
	e.backupDir = cfg.BackupDir
	return e, nil
}
