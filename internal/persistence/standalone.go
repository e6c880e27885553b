package persistence

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// BadgerEngine is an Engine in a directory, without Raft: it counts its own
// versions. It is for tools and tests. Nodes use package mvcc directly.
type BadgerEngine struct{ standalone }

// MemoryEngine is an Engine that loses its data at Close: the same Badger, in memory.
type MemoryEngine struct{ standalone }

// NewBadgerEngine opens or creates an engine in dataDir. With syncWrites every
// write is fsynced before it returns; without, a power cut may lose the last ones.
func NewBadgerEngine(dataDir string, syncWrites bool, log hclog.Logger) (*BadgerEngine, error) {
	db, err := mvcc.Open(mvcc.Options{Dir: dataDir, SyncWrites: syncWrites, History: noHistory, Standalone: true}, log)
	if err != nil {
		return nil, err
	}
	e := &BadgerEngine{}
	e.start(db, log)
	return e, nil
}

// NewMemoryEngine returns an empty engine.
func NewMemoryEngine() *MemoryEngine {
	db, err := mvcc.Open(mvcc.Options{InMemory: true, History: noHistory, Standalone: true}, nil)
	if err != nil {
		// Only the constants above could make this fail.
		panic(fmt.Sprintf("persistence: opening an engine in memory: %v", err))
	}
	e := &MemoryEngine{}
	e.start(db, nil)
	return e
}

// noHistory is the history rule of these engines, which never read past versions.
var noHistory = mvcc.History{MinAge: 1, MinIndexes: 1, MaxIndexes: 1}

type standalone struct {
	db  *mvcc.DB
	log hclog.Logger
	mu  sync.Mutex // one write at a time
	// next is the version of the next write.
	next uint64
	// backupDir is where backups go; "" = anywhere.
	backupDir string

	Common
	services
}

func (s *standalone) start(db *mvcc.DB, log hclog.Logger) {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	s.db, s.log = db, log
	// There is no log but Badger's own, so everything that it has is published.
	db.Publish(db.MaxVersion())
	s.next = db.Published() + 1
	s.startServices()
	s.Common = NewCommon(db.View, s.apply, s.now)
}

// apply writes all of ops at one version.
func (s *standalone) apply(ops ...Op) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(ops) == 0 && !s.db.Closed() {
		return nil
	}
	now := time.Now()
	return s.write(func(tx *mvcc.Tx) error {
		for _, o := range ops {
			if err := applyOp(tx, o, now); err != nil {
				return err
			}
		}
		return nil
	})
}

// write commits the changes of fn at one version; mu is held.
func (s *standalone) write(fn func(*mvcc.Tx) error) error {
	if s.db.Closed() {
		return mvcc.ErrClosed
	}
	u := s.db.NewUpdate(s.next)
	tx := u.At(s.next)
	s.next++ // even after an error: a part of this version may be on disk
	if err := fn(tx); err != nil {
		u.Fail(err)
	}
	_, err := u.Commit(tx.Index())
	return err
}

func applyOp(tx *mvcc.Tx, o Op, now time.Time) error {
	key := keys.KVKey([]byte(o.Key))
	if o.Delete {
		tx.Delete(key)
		return nil
	}
	before, _, err := tx.Head(key)
	if err != nil {
		return fmt.Errorf("key %q: %w", o.Key, err)
	}
	kv := &record.KV{Value: o.Value, CreateIndex: tx.Index(), ModifyIndex: tx.Index(), Time: record.WallMicros(now)}
	if before != nil {
		kv.CreateIndex = before.CreateIndex
	}
	value, err := keys.EncodeRecord(kv) // copies o.Value
	if err != nil {
		return err
	}
	tx.Set(key, value)
	return nil
}

// Close implements Engine. A second Close does nothing.
func (s *standalone) Close() error {
	s.stopServices()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.db.Close()
}

// ImportData implements Exporter.
func (s *standalone) ImportData(data map[string]any) error { return ImportData(data, s) }
