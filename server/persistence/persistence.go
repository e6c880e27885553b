// Package persistence has the [Engine] and the [Transaction] of the users' guide.
//
// The method Engine of server.Server returns a replicated engine. [NewEngine], [NewBadgerEngine]
// and [NewMemoryEngine] return standalone engines, which have no ports and no cluster. A standalone
// engine and a node cannot share a data directory; a backup moves data between them.
package persistence

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Engine is a store of keys and services. It is safe for concurrent use.
//
// Keys are 1 to [MaxKeyLen] bytes of any kind, and values 0 to [MaxValueLen]. An engine copies the
// slices that it receives, and the slices that it returns belong to the caller. With SyncWrites,
// which is the default of a node, a write is durable on return.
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
	// interpret data, which may have up to 65,024 bytes.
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
	// an existing file, and the new one is durable on return. path must be in the backup directory,
	// if the engine has one.
	Backup(path string) error
	// Restore replaces all data with a backup of any engine. A damaged file changes nothing.
	Restore(path string) error
	// Close releases the engine. The other methods then return ErrClosed.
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

// Exporter is an Engine that converts its data to and from the form of the guide's JSON. All
// engines of Konsul implement it. The data must fit into memory.
type Exporter interface {
	Engine
	// ExportData returns {"kv": {key: value}, "services": {name: data}} for one moment. A value
	// that is not UTF-8 is {"encoding": "base64", "value": ...}, and such a key is in "kv_base64".
	ExportData() (map[string]any, error)
	// ImportData writes the result of ExportData, also after a round trip through JSON. It checks
	// all data first and then writes batches, so a part may exist after an error.
	ImportData(data map[string]any) error
}

// The limits of all engines.
const (
	MaxKeyLen     = keys.MaxKeyLen     // 4 KiB
	MaxValueLen   = keys.MaxValueLen   // 512 KiB
	MaxOps        = keys.MaxOps        // 1024 writes in a batch
	MaxEntryBytes = keys.MaxEntryBytes // 1 MiB in a batch
)

// Config selects a standalone engine. The zero value selects an engine in memory.
type Config struct {
	Enabled    bool   // false keeps the data in memory with either Type
	Type       string // TypeMemory or TypeBadger; required if Enabled
	DataDir    string // the directory of the files; required with TypeBadger
	BackupDir  string // the only directory for backups; empty allows any path
	SyncWrites bool   // fsync each write; otherwise a power cut may lose the last writes
	WALEnabled bool   // has no effect: the write-ahead log is always on
}

// The values of Config.Type.
const (
	TypeMemory = persistence.TypeMemory // "memory"
	TypeBadger = persistence.TypeBadger // "badger"
)

// BadgerEngine is a standalone engine in a directory. It has the methods of [Exporter].
type BadgerEngine = persistence.BadgerEngine

// MemoryEngine is a standalone engine in memory. It has the methods of [Exporter].
type MemoryEngine = persistence.MemoryEngine

// NewEngine returns the *[BadgerEngine] or *[MemoryEngine] that cfg describes. log may be nil.
// Errors: [ErrBadConfig], and those of [NewBadgerEngine].
func NewEngine(cfg Config, log hclog.Logger) (Engine, error) {
	return persistence.NewEngine(persistence.Config(cfg), log)
}

// NewBadgerEngine opens or creates an engine in dataDir. syncWrites is as in [Config], and log may
// be nil. Errors: [ErrLocked], [ErrCorrupt].
func NewBadgerEngine(dataDir string, syncWrites bool, log hclog.Logger) (*BadgerEngine, error) {
	return persistence.NewBadgerEngine(dataDir, syncWrites, log)
}

// NewMemoryEngine returns an empty engine that loses its data at Close.
func NewMemoryEngine() *MemoryEngine { return persistence.NewMemoryEngine() }
