package engineapi

import (
	"context"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/raftstore"
)

// Open returns an Engine on its own embedded store in dataDir, or in memory if dataDir is "".
// backupDir is Options.BackupDir. Errors: those of raftstore.OpenEmbedded, mvcc.ErrLocked,
// ErrCorrupt.
func Open(dataDir, backupDir string, syncWrites bool, log hclog.Logger) (*Engine, error) {
	store, err := raftstore.OpenEmbedded(dataDir, syncWrites, log)
	if err != nil {
		return nil, convertFileError(err)
	}
	e := New(store, Options{BackupDir: backupDir})
	e.embedded = true
	e.writing = semaphore.NewWeighted(maxWriteBytes)
	return e, nil
}

// The writes in progress have at most maxWriteBytes, and each counts as at least minWriteBytes. So
// there are at most 1,024, and they always fit into the store's queue of proposals.
const (
	maxWriteBytes = 8 << 20
	minWriteBytes = 8 << 10
)

// beginWrite waits until an embedded store can accept a write of size bytes; the caller then
// calls end. A node refuses writes when its queue is full or a restore is in progress, but the
// callers of a local store expect to wait, and do not retry. A size of maxWriteBytes excludes all
// other writes.
func (e *Engine) beginWrite(size int) (end func()) {
	if !e.embedded {
		return func() {}
	}
	weight := int64(max(size, minWriteBytes))
	_ = e.writing.Acquire(context.Background(), weight) // fails only when the context ends
	return func() { e.writing.Release(weight) }
}

// Close closes the Engine. An embedded store finishes the writes in progress, makes them durable
// and frees its directory. A node keeps running. Close may be called more than once.
func (e *Engine) Close() error {
	e.closed.Store(true)
	if !e.embedded {
		return nil
	}
	end := e.beginWrite(maxWriteBytes)
	defer end()
	return e.store.CloseEmbedded()
}
