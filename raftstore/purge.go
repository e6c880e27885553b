package raftstore

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/acl"
)

const (
	// purgePause is the pause after a purge that failed.
	purgePause = 30 * time.Second
	// purgedFormat is the format of the file that stores compactor.purged.
	purgedFormat = 1
)

// ErrTooManyDrops means that the state cannot list another prefix whose history was dropped.
var ErrTooManyDrops = fmt.Errorf("nothing was dropped: "+
	"the history of %d prefixes was dropped before, which is the limit; "+
	"drop a shorter prefix that covers some of them, or the whole history", command.MaxDroppedPrefixes)

// Drop is a request to drop the history.
type Drop struct {
	Prefix []byte
	// By and StatedName are as in Proposal.
	By         *acl.Identity
	StatedName string
}

// Propose puts the drop into the log with apply, and returns its index. Errors: ErrTooManyDrops,
// ErrAccessChanged, and those of apply.
func (d Drop) Propose(
	ctx context.Context, apply func(context.Context, Proposal) (*command.Result, error),
) (uint64, error) {
	res, err := apply(ctx, Proposal{
		Command: &command.HistoryDrop{Prefix: d.Prefix}, By: d.By, StatedName: d.StatedName, Tenant: fair.System,
	})
	switch {
	case err != nil:
		return 0, err
	case res.Code == command.Result_LIMIT:
		return 0, ErrTooManyDrops
	case res.Code == command.Result_ACCESS_CHANGED:
		return 0, ErrAccessChanged
	}
	return res.Index, nil
}

// DropHistory removes the earlier versions of the keys with a prefix from every member, for example
// after a secret has leaked. With an empty prefix it removes those of all records.
//
// It returns when this node has removed them, unless an open view or a lack of space postpones that
// (Maintained.KeptDropped, KeptLog). The other members do so when they apply the entry. Errors:
// those of Drop.Propose and Compact.
func (c *compactor) DropHistory(ctx context.Context, d Drop) (mvcc.Maintained, error) {
	if err := c.purging.Acquire(ctx, 1); err != nil {
		return mvcc.Maintained{}, fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	defer c.purging.Release(1)
	before, err := c.db.Usage()
	if err != nil {
		return mvcc.Maintained{}, err
	}
	applying, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	index, err := d.Propose(applying, c.writer.Apply)
	if err != nil {
		return mvcc.Maintained{}, err
	}
	if err := c.reader.waitApplied(applying, index); err != nil {
		return mvcc.Maintained{}, err
	}
	m, err := c.purge(ctx, index)
	m.Before = before
	return m, err
}

// purgeDue returns the index of a drop that this node can purge now; 0 if there is none. Another
// member may have proposed it, or the purge may have been interrupted.
func (c *compactor) purgeDue() uint64 {
	dropped := c.db.History().LastDrop()
	if dropped <= max(c.purged.Load(), c.fsm.RestoreIndex()) || dropped > c.db.Published() {
		return 0
	}
	heldByView := c.fsm.SnapshotIndex() >= dropped && c.db.Watermark() < dropped
	_, _, hasLeader := c.Leader()
	if heldByView || !hasLeader || c.disk.BelowReserve() || c.reader.Readable() != nil {
		return 0
	}
	return dropped
}

// purgeIfDue completes a drop, or waits for the call that does.
func (c *compactor) purgeIfDue(ctx context.Context) error {
	if c.purgeDue() == 0 {
		return nil
	}
	if err := c.purging.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.purging.Release(1)
	dropped := c.purgeDue()
	if dropped == 0 {
		return nil
	}
	// Without a snapshot, each attempt would rewrite the tables in vain and add a file to the log.
	if err := c.snapshotGate.Check(); err != nil {
		return err
	}
	_, err := c.purge(ctx, dropped)
	return err
}

func (c *compactor) purgeInBackground() {
	if err := c.purgeIfDue(c.stopping); err != nil && c.stopping.Err() == nil {
		c.log.Warn("cannot remove the dropped history from the engine and the log; retrying", "error", err)
		_ = sleep.For(c.stopping, purgePause)
	}
}

// purge removes the versions before an index from the engine's tables, the Raft log and the
// snapshots, the dropped changes from the history, and the states that restores have replaced. It
// records its success last, so a purge that a crash interrupts is repeated. The caller holds
// c.purging.
func (c *compactor) purge(ctx context.Context, index uint64) (mvcc.Maintained, error) {
	if err := c.keeper.Prune(ctx); err != nil {
		return mvcc.Maintained{}, fmt.Errorf("removing the states that restores have replaced: %w", err)
	}
	if err := c.beginLogFile(ctx); err != nil {
		return mvcc.Maintained{}, err
	}
	m, err := c.compact(ctx)
	if err != nil || m.KeptDropped || m.KeptLog {
		return m, err
	}
	// The log is last, so followers have had time to fetch its entries.
	if err := c.dropLog(); err != nil {
		return m, err
	}
	c.purged.Store(index)
	if c.cfg.InMemory {
		return m, nil
	}
	return m, statefile.Write(c.purgedFile(), purgedFormat, purgedState{index})
}

type purgedState struct {
	Index uint64 `json:"index"`
}

func (c *compactor) purgedFile() string {
	return filepath.Join(c.cfg.DataDir, store.EngineDir, "purged.json")
}

// loadPurged sets c.purged. If the file cannot be read, the last purge is repeated.
func (c *compactor) loadPurged() {
	if c.cfg.InMemory {
		return
	}
	var state purgedState
	if _, err := statefile.Read(c.purgedFile(), purgedFormat, &state); err == nil {
		c.purged.Store(state.Index)
	}
}

// beginLogFile moves the end of the Raft log to a new file, so that dropLog can remove the current
// one. That takes three empty entries: one ends the file, and dropLog leaves two.
func (c *compactor) beginLogFile(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	c.logs.EndSegment()
	for range 3 {
		res, err := c.writer.Apply(ctx, Own("purge of the history", &command.Txn{}))
		if err != nil {
			return err
		}
		if err := c.reader.waitApplied(ctx, res.Index); err != nil {
			return err
		}
	}
	return nil
}

// dropLog removes the entries and snapshots before the newest snapshot.
func (c *compactor) dropLog() error {
	first, err := c.logs.FirstIndex()
	if err != nil {
		return err
	}
	if newest := c.fsm.SnapshotIndex(); first > 0 && first < newest {
		if err := c.logs.DeleteRange(first, newest-1); err != nil {
			return err
		}
	}
	c.snaps.RemoveUnusable(math.MaxUint64)
	return nil
}
