// Package persistence implements the engines of the users' guide that work without a cluster, in
// memory and in a directory. They are thin: package mvcc stores the data. Other modules import them
// from server/persistence, which documents the contract.
package persistence

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
)

// Engine is Engine of server/persistence, for the layers below that package. MemoryEngine,
// BadgerEngine and raftstore/engine implement it, and pass the same tests: enginetest.
type Engine interface {
	Get(key string) ([]byte, error)
	Set(key string, value []byte) error
	Delete(key string) error
	List(prefix string) ([]string, error)

	GetService(name string) ([]byte, error)
	SetService(name string, data []byte, ttl time.Duration) error
	DeleteService(name string) error
	ListServices() ([]string, error)

	BatchSet(items map[string][]byte) error
	BatchDelete(keys []string) error
	BeginTx() (Transaction, error)

	Backup(path string) error
	Restore(path string) error
	Close() error
}

// Transaction is Transaction of server/persistence. Both are aliases of an unnamed interface, so
// they are the same type, and an engine implements both Engine interfaces without a wrapper.
type Transaction = interface {
	Set(key string, value []byte) error
	Delete(key string) error
	Commit() error
	Rollback() error
}

// Config selects an engine.
type Config struct {
	Enabled    bool   // false: in memory, whatever Type says
	Type       string // TypeMemory or TypeBadger
	DataDir    string // where BadgerEngine keeps its files
	BackupDir  string // where backups go
	SyncWrites bool   // fsync each write
	WALEnabled bool   // no effect: Badger always writes its log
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
