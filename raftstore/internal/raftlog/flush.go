package raftlog

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/types"
)

// Flusher lets a leader write its log to disk while raft sends the entries to the
// followers (the Raft thesis, 10.2.1), instead of before. Raft counts the leader's
// own copy as soon as StoreLogs returns. This is safe because raft receives no
// acknowledgement of an entry before the entry is on this disk too (see sendParts
// in transport), and with two or more voters nothing commits without one.
//
// At most one batch, the last, is not on disk yet: after a crash raft-wal verifies
// only the last one.
type Flusher struct {
	// async allows the sync of the current batch to continue after StoreLogs returns, and
	// pending reports that it does. Only the goroutine in StoreLogs uses them.
	async, pending bool
	// first is the first entry that may not be on disk; 0 = all are.
	first atomic.Uint64
	// lastSync is the result of Log.LastSync.
	lastSync atomic.Int64

	mu   sync.Mutex
	done chan struct{} // closed at the end of the sync in progress
	err  error         // of a failed sync; never cleared

	// Gate lets a test block syncs.
	Gate atomic.Pointer[func()]
}

// begin starts a sync of the batch that begins with entry first; ended is called
// at its end. No other sync is in progress.
func (f *Flusher) begin(first uint64, sync func() error, ended func(error)) {
	done := make(chan struct{})
	f.mu.Lock()
	f.done = done
	f.mu.Unlock()
	f.first.Store(first)
	f.pending = true
	go func() {
		err := sync()
		f.mu.Lock()
		f.err = err
		f.mu.Unlock()
		ended(err)
		if err == nil {
			f.first.Store(0)
		}
		close(done)
	}()
}

// Wait returns when the entry at index is on disk, if it is in the log at all. An
// error means that it may not be, and is permanent.
func (f *Flusher) Wait(index uint64) error {
	if first := f.first.Load(); first == 0 || index < first {
		return nil
	}
	f.mu.Lock()
	done := f.done
	f.mu.Unlock()
	<-done
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// All waits for every entry.
func (f *Flusher) All() error { return f.Wait(^uint64(0)) }

// flushedMeta wraps the store for raft-wal's list of segments. It marks a segment
// complete only when all of it is on disk.
type flushedMeta struct {
	types.MetaStore
	sync func() error
}

// CommitState implements types.MetaStore.
func (m *flushedMeta) CommitState(s types.PersistentState) error {
	if err := m.sync(); err != nil {
		return fmt.Errorf("waiting for the log: %w", err)
	}
	return m.MetaStore.CommitState(s)
}
