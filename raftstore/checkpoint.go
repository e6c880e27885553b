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
// and records their index, so that Raft replays only the entries after it. The engine can then drop
// the older versions.
type checkpoints struct {
	*node
	// taking admits one checkpoint at a time, so that an older one cannot replace a newer one.
	taking *semaphore.Weighted
	// mu keeps conf consistent with the applied entries.
	mu        failpoint.Mutex
	conf      raft.Configuration
	confIndex uint64
	bytes     int64 // applied since the last checkpoint
	last      uint64
	at        time.Time
	// engineIndex, if not 0, is the engine's index while raft's is lower, after a crash between the
	// engine's sync and the snapshot or checkpoint that was to follow.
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
	if shown := n.db.Published(); shown > c.last {
		c.engineIndex = shown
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
	c.conf, c.confIndex = raft.Configuration{}, 0 // set by the next configuration entry
	c.last = index
	c.bytes = 0
	c.at = time.Now()
	list, err := c.snaps.List()
	if err != nil {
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

func (c *checkpoints) due() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	entries := c.db.Published() - min(c.last, c.db.Published())
	longReplay := entries >= checkpointEntries || c.bytes >= checkpointBytes
	oldWrites := entries > 0 && time.Since(c.at) >= checkpointAge
	hotKey := c.db.NeededWatermark() > c.last
	return longReplay || oldWrites || hotKey
}

// take makes everything applied durable in the engine and records it.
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
	// While the engine is ahead of Raft, a checkpoint would pair its index with an older
	// configuration. While the keys of a deleted prefix are being counted, a start would keep the
	// wrong counts, and a restore refuses a backup that has them.
	if c.engineIndex > 0 || c.db.Store().CountsPending() {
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
	known := index <= c.last || cp.ConfigurationIndex == 0
	c.mu.Unlock()
	if known {
		return nil
	}
	cp.Term = c.logs.TermOf(index)
	if cp.Term == 0 {
		return nil // a snapshot has just replaced the entry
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

// snapshotHoldsWatermark reports whether a start would ignore the checkpoint, and replay the log
// from the snapshot. That lasts from a restore or a leader's snapshot until the node's next own
// one; see startup.Linked.
func (n *node) snapshotHoldsWatermark() bool {
	first, err := n.logs.FirstIndex()
	return err != nil || !startup.Linked(first, n.fsm.SnapshotIndex())
}
