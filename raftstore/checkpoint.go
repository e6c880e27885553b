package raftstore

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

const (
	// checkpointEntries and checkpointBytes bound the entries that a start has to apply again, plus
	// up to one second of writes. Right after a start an entry costs 100 to 200 us, because the
	// data that it reads is not in memory.
	checkpointEntries = 8_192
	checkpointBytes   = 32 << 20
	// checkpointAge is the age at which a checkpoint is due after any write. It bounds the writes
	// that stale reads miss after a crash, until there is a leader.
	checkpointAge = 10 * time.Second
	// checkpointPoll is how often to check whether a checkpoint is due.
	checkpointPoll = time.Second
	// checkpointTimeout bounds the time that a checkpoint takes.
	checkpointTimeout = 30 * time.Second
)

// checkpoints shortens the next start. A checkpoint makes the applied entries durable in the engine
// and records their index, so that Raft replays only the entries after it. With a snapshot at index
// 1000, a checkpoint at 9000 and a log that ends at 9050, a start applies 50 entries, not 8050.
//
// The replay reads the state at 9000 and later. So a checkpoint also lets the engine advance its
// watermark, the index up to which it may drop overwritten versions.
type checkpoints struct {
	*node
	// taking admits one checkpoint at a time, so that an older one cannot replace a newer one.
	taking *semaphore.Weighted
	// mu guards the fields below. It is held while entries are applied, so that a checkpoint gets
	// the members and the data of the same index.
	mu failpoint.Mutex
	// conf has the members as of the applied entries, and confIndex is the entry that set them; 0 =
	// unknown.
	conf      raft.Configuration
	confIndex uint64
	// last is the index of the last checkpoint, or of the snapshot that the state came from.
	last uint64
	// at is the time of the last attempt, and bytes is the size of the entries applied since.
	at    time.Time
	bytes int64
	// engineIndex is the engine's index while the engine is ahead of Raft, and 0 otherwise. Suppose
	// that the last checkpoint is at 100, and the node crashes after it has synced the engine for
	// one at 150. Raft then replays from 101, and engineIndex is 150 until it gets there.
	engineIndex uint64
	// from is the index after which raft began to apply entries; for tests.
	from uint64
}

func newCheckpoints(n *node, start *raft.SnapshotMeta) *checkpoints {
	c := &checkpoints{node: n, taking: semaphore.NewWeighted(1), at: time.Now()}
	if start != nil {
		c.conf = start.Configuration
		c.confIndex = start.ConfigurationIndex
		c.last = start.Index
		c.from = start.Index
	}
	if published := n.db.Published(); published > c.last {
		c.engineIndex = published
	}
	return c
}

// applied records applied entries. c.mu is held.
func (c *checkpoints) applied(logs []*raft.Log) {
	if n := len(logs); n > 0 && logs[n-1].Index >= c.engineIndex {
		c.engineIndex = 0
	}
	for _, l := range logs {
		c.bytes += int64(len(l.Data))
		if l.Type == raft.LogConfiguration {
			c.conf, c.confIndex = raft.DecodeConfiguration(l.Data), l.Index
		}
	}
}

// restored records that a snapshot replaced the state. c.mu is held.
func (c *checkpoints) restored() {
	index := c.db.Published()
	c.engineIndex = 0
	c.conf, c.confIndex = raft.Configuration{}, 0
	c.last = index
	c.bytes = 0
	c.at = time.Now()
	list, err := c.snaps.List()
	if err != nil {
		c.log.Warn("cannot read the members from the snapshot, so this node takes no checkpoints until they change, "+
			"and its next start is slower: check the disk, and restart the node", "error", err)
		return
	}
	for _, meta := range list {
		if meta.Index == index {
			c.conf, c.confIndex = meta.Configuration, meta.ConfigurationIndex
		}
	}
}

// check takes a checkpoint if one is due.
func (c *checkpoints) check() {
	if c.haltErr() != nil || !c.due() {
		return
	}
	if err := c.take(); err != nil {
		c.log.Warn("no checkpoint was taken; the next start takes longer", "error", err)
	}
}

// due reports whether there is a reason to take a checkpoint.
func (c *checkpoints) due() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	entries := c.db.Published() - min(c.last, c.db.Published())
	longReplay := entries >= checkpointEntries || c.bytes >= checkpointBytes
	oldWrites := entries > 0 && time.Since(c.at) >= checkpointAge
	// The versions of a key that is written very often fill the memory. The engine must drop them
	// before it has to refuse that key's writes, and can do so only up to the last checkpoint.
	hotKey := c.db.NeededWatermark() > c.last
	return longReplay || oldWrites || hotKey
}

// take makes everything applied durable in the engine and records it. It also returns nil if a
// checkpoint is needless, or not possible at the moment. Skipping one loses no write, because the
// log still has the entries.
func (c *checkpoints) take() error {
	ctx, cancel := context.WithTimeout(context.Background(), checkpointTimeout)
	defer cancel()
	return c.takeContext(ctx)
}

// takeContext is take for a caller with its own deadline.
func (c *checkpoints) takeContext(ctx context.Context) error {
	if err := c.taking.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("taking a checkpoint: %w", err)
	}
	defer c.taking.Release(1)
	c.mu.Lock()
	if err := c.haltErr(); err != nil { // the engine may have a part of an entry
		c.mu.Unlock()
		return fmt.Errorf("taking a checkpoint: %w", err)
	}
	if c.engineIndex > 0 {
		// Skip it during the replay. If the engine is at 150 and Raft at 110, the checkpoint would
		// have the index 150, but lack a member that entry 120 has added.
		c.mu.Unlock()
		return nil
	}
	if c.db.Store().CountsPending() {
		// Skip it until the keys of a deleted prefix are counted. The count of keys still includes
		// them: a start would keep that wrong count, and a restore refuses a backup that has it.
		c.mu.Unlock()
		return nil
	}
	counts := c.db.Counts()
	index := c.db.Published()
	cp := startup.Checkpoint{
		Index: index, Configuration: c.conf, ConfigurationIndex: c.confIndex,
		ClusterID: c.ClusterID(), Keys: counts.Keys, Services: counts.Services,
	}
	c.bytes = 0
	c.at = time.Now()
	last := c.last
	c.mu.Unlock()
	if index <= last {
		return nil // nothing was applied since the last checkpoint
	}
	if cp.ConfigurationIndex == 0 {
		return nil // Raft cannot start from a checkpoint without the members
	}
	cp.Term = c.logs.TermOf(index)
	if cp.Term == 0 {
		// Raft needs the term, too, but the log lacks the entry. A snapshot has just replaced it,
		// or a restore has given the state an index that the log has not reached yet.
		return nil
	}
	if err := c.logs.Sync(); err != nil { // a start refuses a log that ends before the checkpoint
		return fmt.Errorf("taking a checkpoint: %w", err)
	}
	failpoint.Hit("checkpoint.before-durable")
	if err := c.db.MakeDurable(ctx, index); err != nil {
		return fmt.Errorf("taking a checkpoint: %w", err)
	}
	failpoint.Hit("checkpoint.after-durable")
	if !c.cfg.InMemory {
		if err := cp.Write(c.cfg.DataDir); err != nil {
			return fmt.Errorf("taking a checkpoint: %w", err)
		}
	}
	failpoint.Hit("checkpoint.after-write")
	c.mu.Lock()
	c.last = index
	c.mu.Unlock()
	if !c.snapshotHoldsWatermark() {
		c.db.AdvanceWatermark(index)
	}
	return nil
}

// snapshotHoldsWatermark reports whether the engine must keep its versions back to the snapshot,
// because a start would ignore the checkpoint and replay the log from the snapshot.
//
// That is so while the log begins right after the snapshot, for example with a snapshot at 5000 and
// the first entry at 5001. It lasts from a restore or a leader's snapshot until the node takes its
// own next one. startup.Linked explains why a start cannot use the checkpoint then.
func (n *node) snapshotHoldsWatermark() bool {
	first, err := n.logs.FirstIndex()
	return err != nil || !startup.Linked(first, n.fsm.SnapshotIndex())
}
