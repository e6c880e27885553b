package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/datadir"
)

const (
	// snapVerifyRate is how fast the newest snapshot is read after a start, in bytes a second.
	snapVerifyRate = 50 << 20
	// snapRetry is the pause before another attempt to replace a damaged snapshot.
	snapRetry = 2 * time.Second
)

// repair replaces damaged snapshots and log entries of a running node by a new snapshot.
//
// After the start it verifies the snapshot that the start did not read. A damaged one does no harm
// while the engine is intact, but this node could not use it to rebuild its engine or to help a
// follower. So a new one is taken at once, and the damaged one is quarantined when that is on disk.
type repair struct {
	*node
	// newest is the snapshot to verify, nil for none; corrupt lists those that are known to be
	// damaged.
	newest  *raft.SnapshotMeta
	corrupt []string
	why     atomic.Pointer[error]
	// replacingEntry: a snapshot that replaces a damaged log entry is in progress.
	replacingEntry atomic.Bool
}

// Degraded returns the damage in this node's files while it repairs them, or nil.
func (c *repair) Degraded() error {
	if err := c.why.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *repair) run() {
	if len(c.corrupt) == 0 && c.newest != nil && c.cfg.dir() != "" {
		if !c.afterTables() {
			return
		}
		damage, err := c.snaps.VerifySlowly(c.stopping, c.newest.ID, snapVerifyRate)
		switch {
		case damage != nil:
			c.log.Error("the newest snapshot is damaged", "id", c.newest.ID, "error", damage)
			c.corrupt = append(c.corrupt, c.newest.ID)
		case c.stopping.Err() != nil:
			return
		case errors.Is(err, fs.ErrNotExist) && c.fsm.SnapshotIndex() > c.newest.Index:
			c.log.Info("the snapshot of the start was replaced before it was verified", "id", c.newest.ID)
		case err != nil:
			c.log.Warn("the newest snapshot was not verified", "id", c.newest.ID, "error", err)
		default:
			c.log.Info("the newest snapshot is intact", "id", c.newest.ID)
		}
	}
	if len(c.corrupt) > 0 {
		c.replace()
	}
}

// afterTables waits until the engine's tables are verified: one background reader at a time is
// enough.
func (c *repair) afterTables() bool {
	t := time.NewTicker(snapRetry)
	defer t.Stop()
	for {
		select {
		case <-c.stopping.Done():
			return false
		case <-t.C:
			if c.db.Unverified() == 0 {
				return true
			}
		}
	}
}

// replace takes a new snapshot, with retries, and quarantines the damaged ones.
func (c *repair) replace() {
	why := fmt.Errorf("snapshot %s is damaged; a new one is being taken", c.corrupt[0])
	c.why.Store(&why)
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-c.stopping.Done():
			return
		case <-t.C:
		}
		before := c.fsm.SnapshotIndex()
		err := c.take()
		if err == nil {
			break
		}
		c.log.Warn("cannot take a snapshot to replace the damaged one yet", "newest", before, "error", err)
		t.Reset(snapRetry)
	}
	for _, id := range c.corrupt {
		if err := c.snaps.Quarantine(id); err != nil {
			c.log.Warn("cannot quarantine a damaged snapshot", "id", id, "error", err)
		}
	}
	c.why.Store(nil)
	c.log.Info("the damaged snapshot was replaced", "index", c.fsm.SnapshotIndex())
}

// take returns when there is a new snapshot. Right after a start raft cannot take one until a
// leader has reported the commit index.
func (c *repair) take() error {
	return await(c.stopping, c.raft.Snapshot())
}

// logDamaged is called when a log entry that a follower or raft needs cannot be read. If it
// was applied, a snapshot can replace it; if not, this node has lost an entry that it
// acknowledged.
func (c *repair) logDamaged(index uint64, err error) {
	if index > c.db.Published() {
		c.cfg.Fatal(fmt.Errorf("%w: %s", err, datadir.RecoverySteps(c.cfg.DataDir)))
		return
	}
	if c.replacingEntry.Swap(true) {
		return
	}
	c.log.Error("a log entry is damaged; a snapshot replaces it", "index", index, "error", err)
	go func() {
		defer c.replacingEntry.Store(false)
		if err := c.raft.Snapshot().Error(); err != nil { // ends with raft
			c.log.Warn("cannot take a snapshot to replace a damaged log entry", "error", err)
		}
	}()
}
