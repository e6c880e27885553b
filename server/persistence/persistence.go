// Package persistence lets a Go program use Konsul as a database in its own process, through an
// [Engine] and its [Transaction].
//
// The method Engine of server.Server returns the Engine of a node, which is replicated.
// [NewEngine], [NewBadgerEngine] and [NewMemoryEngine] open an embedded store, which runs the same
// state machine without ports or other members. An embedded store and a node cannot share a data
// directory; a backup moves data between them.
//
// docs/embedding.md#embed-a-store is the introduction.
package persistence

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/raftstore/engineapi"
)

// Engine is the interface to keys and services. It is safe for concurrent use.
//
// Keys are 1 to [MaxKeyLen] bytes of any kind, and values 0 to [MaxValueLen]. An Engine copies the
// slices that it receives, and the slices that it returns belong to the caller. On disk, a write is
// durable on return, unless you have turned syncs off.
type Engine interface {
	// Get returns the value of key, which is not nil, or ErrKeyNotFound.
	Get(key string) ([]byte, error)
	// Set creates or replaces key.
	Set(key string, value []byte) error
	// Delete removes key. An absent key is not an error.
	Delete(key string) error
	// List returns the keys that begin with prefix, in byte order.
	List(prefix string) ([]string, error)

	// GetService returns the data of a service, ErrServiceNotFound or ErrServiceExpired.
	GetService(name string) ([]byte, error)
	// SetService stores a service that expires after ttl, or never if ttl is 0. It does not
	// interpret data, which may have up to 65,024 bytes. Names that differ only in case are
	// instances of one service, so use one spelling.
	SetService(name string, data []byte, ttl time.Duration) error
	// DeleteService removes a service. An absent service is not an error.
	DeleteService(name string) error
	// ListServices returns the names of the services that have not expired, in byte order.
	ListServices() ([]string, error)

	// BatchSet sets all keys or none. It takes at most MaxOps keys and MaxEntryBytes.
	BatchSet(items map[string][]byte) error
	// BatchDelete removes all keys or none. It has the limits of BatchSet.
	BatchDelete(keys []string) error
	// BeginTx returns an empty transaction, which has the limits of BatchSet.
	BeginTx() (Transaction, error)

	// Backup saves the state of one moment in a file, while reads and writes continue. It replaces
	// an existing file, and the new one is durable on return. If the Engine has a backup directory,
	// a relative path begins there, and another path must be inside it. The same holds for Restore.
	Backup(path string) error
	// Restore replaces all data with a backup of any Engine. A damaged file changes nothing.
	Restore(path string) error
	// Close releases the Engine. The other methods then return ErrClosed. An embedded store first
	// makes its writes durable, and compacts its files after many writes.
	Close() error
}

// Transaction collects writes that Commit applies together, in order, or not at all. It reads and
// locks nothing; package client has conditional writes. It is not safe for concurrent use.
type Transaction = interface {
	// Set adds a write of key.
	Set(key string, value []byte) error
	// Delete adds a deletion of key.
	Delete(key string) error
	// Commit applies the writes. If a Set or Delete has failed, it applies none and returns that
	// error. It ends the transaction even if it fails.
	Commit() error
	// Rollback discards the writes. It has no effect after Commit or another Rollback.
	Rollback() error
}

// Exporter is an Engine that converts its data to and from maps that can be stored as JSON. All
// Engines of Konsul implement it. The data must fit into memory.
type Exporter interface {
	Engine
	// ExportData returns {"kv": {key: value}, "services": {name: data}} for one moment. A value
	// that is not UTF-8 is {"encoding": "base64", "value": ...}, and such a key is in "kv_base64".
	// Numbers are of type json.Number. The result has no TTLs, and one instance of each service;
	// only Backup saves everything.
	ExportData() (map[string]any, error)
	// ImportData writes the result of ExportData, also after a round trip through JSON. It checks
	// all data first and then writes batches, so a part may exist after an error. Other keys stay.
	ImportData(data map[string]any) error
}

// The limits of all Engines.
const (
	MaxKeyLen     = keys.MaxKeyLen     // 4 KiB
	MaxValueLen   = keys.MaxValueLen   // 512 KiB
	MaxOps        = keys.MaxOps        // 1024 writes in a batch
	MaxEntryBytes = keys.MaxEntryBytes // 1 MiB in a batch, including about 16 bytes for each write
)

// Config selects an embedded store. The zero value selects one in memory.
//
// A store on disk syncs each write, unless WALEnabled is set without SyncWrites. That is faster,
// but a power cut may lose the last writes.
type Config struct {
	Enabled    bool   // required for a store on disk
	Type       string // TypeMemory or TypeBadger; required if Enabled
	DataDir    string // the directory of the files; required with TypeBadger
	BackupDir  string // the only directory for backups; empty allows any path
	SyncWrites bool   // fsync each write, even with WALEnabled
	WALEnabled bool   // without SyncWrites, write the log but do not wait for the disk
}

// The values of Config.Type.
const (
	TypeMemory = "memory"
	TypeBadger = "badger"
)

// BadgerEngine is an embedded store in a directory. It has the methods of [Exporter].
type BadgerEngine struct{ exporter }

// MemoryEngine is an embedded store in memory. It has the methods of [Exporter].
type MemoryEngine struct{ exporter }

// exporter keeps the field of the two types private.
type exporter = Exporter

// NewEngine returns the *[BadgerEngine] or *[MemoryEngine] that cfg describes. log may be nil.
// Errors: those of [NewBadgerEngine].
func NewEngine(cfg Config, log hclog.Logger) (Engine, error) {
	if !cfg.Enabled && cfg.Type != TypeMemory && cfg.DataDir != "" {
		return nil, fmt.Errorf("%w: without Enabled, nothing would be stored in DataDir %q: "+
			"set Enabled, or set Type to %q", ErrBadConfig, cfg.DataDir, TypeMemory)
	}
	if !cfg.Enabled && cfg.Type == "" {
		cfg.Type = TypeMemory
	}
	if cfg.Type != TypeMemory && cfg.Type != TypeBadger {
		return nil, fmt.Errorf("%w: unknown type %q, it must be %q or %q",
			ErrBadConfig, cfg.Type, TypeBadger, TypeMemory)
	}
	if !cfg.Enabled || cfg.Type == TypeMemory {
		e, err := engineapi.Open("", cfg.BackupDir, false, log)
		if err != nil {
			return nil, err
		}
		return &MemoryEngine{e}, nil
	}
	e, err := openBadger(cfg, log)
	if err != nil {
		return nil, err // not e, which would be an Engine that is not nil
	}
	return e, nil
}

// NewBadgerEngine opens or creates a store in dataDir. With syncWrites false, a power cut may lose
// the last writes. log may be nil. Errors: [ErrBadConfig], [ErrLocked], [ErrNodeDirectory],
// [ErrCorrupt], [ErrDiskFull].
func NewBadgerEngine(dataDir string, syncWrites bool, log hclog.Logger) (*BadgerEngine, error) {
	return openBadger(Config{DataDir: dataDir, SyncWrites: syncWrites, WALEnabled: true}, log)
}

// NewMemoryEngine returns an empty store that loses its data at Close. It has goroutines until
// then. It panics if the program has an untested version of Badger or Raft; [NewEngine] returns
// that error instead.
func NewMemoryEngine() *MemoryEngine {
	e, err := engineapi.Open("", "", false, nil)
	if err != nil {
		panic(fmt.Sprintf("persistence: opening a store in memory: %v", err))
	}
	return &MemoryEngine{e}
}

func openBadger(cfg Config, log hclog.Logger) (*BadgerEngine, error) {
	if cfg.DataDir == "" {
		return nil, fmt.Errorf("%w: type %q needs a data directory", ErrBadConfig, TypeBadger)
	}
	e, err := engineapi.Open(cfg.DataDir, cfg.BackupDir, cfg.SyncWrites || !cfg.WALEnabled, log)
	if err != nil {
		return nil, err
	}
	return &BadgerEngine{e}, nil
}
