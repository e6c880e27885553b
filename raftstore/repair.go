package raftstore

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/raftstore/datadir"
)

const (
	// snapVerifyRate is how fast the newest snapshot is read after a start, in bytes a second.
	snapVerifyRate = 50 << 20
	// snapScrubPause is the time between two later checks, and snapScrubRate their bytes a second.
	snapScrubPause = time.Minute
	snapScrubRate  = 2 << 20
	// snapRetry is the shortest pause before another attempt to replace a damaged snapshot.
	snapRetry = 2 * time.Second
)

// repair replaces damaged snapshots and log entries of a running node by a new snapshot.
//
// A damaged snapshot does no harm while the engine is intact, but this node could not use it to
// rebuild its engine or to help a follower. So a new one is taken at once, and the damaged one is
// quarantined when that is on disk.
type repair struct {
	*node
	// corrupt lists the snapshots that the start has found damaged.
	corrupt []string
	// snapshotGone: the start has found no snapshot from which the log continues.
	snapshotGone bool

	why atomic.Pointer[error]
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

// run replaces the snapshots that are reported as damaged, for example when raft opens one for a
// follower.
func (c *repair) run() {
	if len(c.corrupt) > 0 || c.snapshotGone {
		c.log.Error("the newest snapshot is damaged", "ids", c.corrupt, "gone", c.snapshotGone)
		c.replace(c.corrupt...)
	}
	// An idle node does not use its snapshot, and scrub may be busy for an hour.
	tick := time.NewTicker(snapScrubPause)
	defer tick.Stop()
	for {
		select {
		case <-c.stopping.Done():
			return
		case <-tick.C:
			c.snaps.CheckMetadata()
		case damage := <-c.snaps.Damaged():
			if !c.snaps.Replaced(damage.ID) {
				c.log.Error("the newest snapshot is damaged", "id", damage.ID, "error", damage.Err)
				c.replace(damage.ID)
			}
		}
	}
}

// scrub verifies the newest snapshot after the start, which did not read it, and then again and
// again at a low rate.
func (c *repair) scrub() {
	if !c.afterTables() {
		return
	}
	c.snaps.Scrub(c.stopping, snapVerifyRate)
	for sleep.For(c.stopping, snapScrubPause) == nil {
		c.snaps.Scrub(c.stopping, snapScrubRate)
	}
}

// afterTables waits until the engine's tables are verified: one background reader at a time is
// enough.
func (c *repair) afterTables() bool {
	for sleep.For(c.stopping, snapRetry) == nil {
		if c.db.Store().Unverified() == 0 {
			return true
		}
	}
	return false
}

// replace takes a new snapshot, with retries, and quarantines the damaged ones.
func (c *repair) replace(ids ...string) {
	why := errors.New("the newest snapshot is damaged; a new one is being taken")
	c.why.Store(&why)
	for {
		before := c.fsm.SnapshotIndex()
		begin := time.Now()
		err := c.take()
		if err == nil {
			break
		}
		c.log.Warn("cannot take a snapshot to replace the damaged one yet", "newest", before, "error", err)
		if c.pauseAfterFailure(begin) != nil {
			return
		}
	}
	for _, id := range ids {
		if err := c.snaps.Quarantine(id); err != nil {
			c.log.Warn("cannot quarantine a damaged snapshot", "id", id, "error", err)
		}
	}
	c.why.Store(nil)
	c.log.Info("the damaged snapshot was replaced", "index", c.fsm.SnapshotIndex())
}

// pauseAfterFailure waits after a failed snapshot that began at begin, or until the node stops.
func (c *repair) pauseAfterFailure(begin time.Time) error {
	return sleep.For(c.stopping, sleep.AfterFailure(time.Since(begin), snapRetry))
}

// take returns when there is a new snapshot. Right after a start raft cannot take one until a
// leader has reported the commit index.
func (c *repair) take() error {
	select {
	case err := <-c.snaps.Take(c.raft):
		return err
	case <-c.stopping.Done():
		return ErrShuttingDown
	}
}

// logDamaged is called when a log entry that a follower or raft needs cannot be read. If it
// was applied, a snapshot can replace it; if not, this node has lost an entry that it
// acknowledged.
func (c *repair) logDamaged(index uint64, err error) {
	if index > c.db.Published() {
		c.cfg.Fatal(fmt.Errorf("%w: %s", err, datadir.RecoverySteps(c.cfg.DataDir)))
		return
	}
	inProgress := c.replacingEntry.Swap(true)
	if inProgress {
		return
	}
	c.log.Error("a log entry is damaged; a snapshot replaces it", "index", index, "error", err)
	go func() {
		defer c.replacingEntry.Store(false)
		begin := time.Now()
		if err := c.take(); err != nil {
			c.log.Warn("cannot take a snapshot to replace a damaged log entry", "error", err)
			_ = c.pauseAfterFailure(begin) // the next read of the entry then starts another attempt
		}
	}()
}
