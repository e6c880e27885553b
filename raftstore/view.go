package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/internal/divergence"
	"github.com/neogan74/konsul/raftstore/internal/readindex"
	"github.com/neogan74/konsul/raftstore/internal/staleness"
	"github.com/neogan74/konsul/raftstore/timing"
)

// Consistency is the guarantee of a read.
type Consistency int

const (
	// Linearizable reads see every write acknowledged before they began.
	Linearizable Consistency = iota
	// Stale reads see this node's local state, at once.
	Stale
)

// ReadOptions are the requirements of a read.
type ReadOptions struct {
	Consistency Consistency
	// MaxStale bounds the staleness of a Stale read; 0 = no bound. If this node cannot prove that
	// its state is that recent, the read becomes linearizable. On a follower, that read is the
	// proof for the following ones, so it is needed about once in each period of MaxStale.
	MaxStale time.Duration
	// At reads the past: the state as of this index. 0 = the newest.
	At uint64
	// Deadline ends the wait of a linearizable read, as one of the context does at a higher cost.
	// Without either, the read waits for Config.RequestTimeout.
	Deadline time.Time
	// Timing, if not nil, gets the time that a linearizable read waits.
	Timing *timing.Stages
}

// ReadInfo describes the version that was read.
type ReadInfo struct {
	// Index is the version read.
	Index uint64
	// Staleness is the time since the version was last known to be the newest; 0 for a
	// linearizable read, -1 if unknown.
	Staleness time.Duration
	// Leader is the leader's id, as Raft on this node has it.
	Leader string
}

// reader serves reads. It gets read indexes (readindex.go), waits until this node has applied them,
// and decides whether the node's state may be shown at all (readable.go).
type reader struct {
	*node
	leader   *leadership
	removal  *removal
	logMatch *divergence.LogMatch

	indexes   *readindex.Batcher
	commits   *readindex.Notifier // set when Raft runs
	staleness *staleness.Meter
	caughtUp  atomic.Bool // see Readable
}

func newReader(n *node, leader *leadership, removal *removal, logMatch *divergence.LogMatch) *reader {
	r := &reader{node: n, leader: leader, removal: removal, logMatch: logMatch}
	r.indexes = &readindex.Batcher{Fetch: r.fetchIndex, Done: n.metrics.round}
	r.staleness = staleness.NewMeter(stalenessSource{leader})
	return r
}

// View opens a consistent version of this node's data for reading. The caller must close it soon,
// because the engine keeps old versions for it.
//
// A follower's data may lag behind the leader's, and a node that considers itself the leader may
// have been deposed. So a linearizable read takes three steps, on any node:
//
//  1. It gets a read index from the leader: a committed index that is at or above every write that
//     was acknowledged before the read began. The comment in readindex.go explains why.
//  2. It waits until this node has applied the log up to that index (waitApplied).
//  3. It reads this node's own engine.
//
// All nodes apply the same entries in the same order, so the view has all those writes. It may have
// newer ones, too. That is correct, because a node applies only committed entries: they are never
// undone, and the read index of every later read covers them. So no later linearizable read, on any
// node, sees an older state.
//
// For example, the leader acknowledges a write at index 42 while a follower has applied only 40. A
// read on that follower gets the read index 42, and waits for two more entries. If the follower
// cannot reach a leader, the read fails. A Stale read skips the first two steps, and sees index 40.
//
// Errors: those of ReadIndex and Readable; ErrDiskFull if this node cannot catch up because its
// disk is full; mvcc.CompactedError and FutureIndexError for At.
func (r *reader) View(ctx context.Context, o ReadOptions) (*mvcc.View, ReadInfo, error) {
	var info ReadInfo
	info.Leader, _, _ = r.Leader()
	if o.Consistency == Stale {
		var proven time.Duration
		info.Staleness, proven = r.staleness.Measure()
		if o.MaxStale > 0 && !staleness.IsWithin(proven, o.MaxStale) {
			o.Consistency = Linearizable
			info.Staleness = 0
		}
	}
	if o.Consistency == Linearizable {
		if err := r.catchUp(ctx, o); err != nil {
			return nil, info, err
		}
	}
	if err := r.Readable(); err != nil {
		return nil, info, err
	}
	view, err := r.viewAt(o.At)
	if err != nil {
		return nil, info, err
	}
	info.Index = view.Index()
	return view, info, nil
}

func (r *reader) viewAt(index uint64) (*mvcc.View, error) {
	if index == 0 {
		return r.db.View()
	}
	return r.db.ViewAt(index)
}

// catchUp waits until this node has applied every write that was acknowledged before the call.
// These are the first two steps of a linearizable read; see View.
func (r *reader) catchUp(ctx context.Context, o ReadOptions) error {
	if o.Deadline.IsZero() {
		o.Deadline = r.deadlineOf(ctx)
	}
	begin := time.Now()
	index, err := r.readIndex(ctx, o.Deadline)
	confirmed := time.Since(begin)
	if err == nil && r.db.Published() < index {
		ctx, cancel := context.WithDeadline(ctx, o.Deadline)
		defer cancel()
		err = r.waitApplied(ctx, index)
	}
	o.Timing.Add(timing.Stages{timing.ReadIndex: confirmed, timing.Apply: time.Since(begin) - confirmed})
	if err != nil {
		return err
	}
	if !r.caughtUp.Load() { // a store on every read would contend for the cache line
		r.caughtUp.Store(true)
	}
	return nil
}

// waitApplied waits until this node has applied the log up to index, and has published the result.
// The published index is the version that a new view reads.
func (r *reader) waitApplied(ctx context.Context, index uint64) error {
	if r.db.Published() >= index {
		return nil
	}
	ctx, cancel := r.withDeadline(ctx)
	defer cancel()
	if r.disk.BelowReserve() {
		// This node accepts no entries from the leader, so a long wait is useless.
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, 2*r.cfg.CommitTimeout)
		defer stop()
	}
	err := r.waitVisible(ctx, index)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, mvcc.ErrClosed):
		return ErrShuttingDown
	}
	return cmp.Or(r.disk.Refusal(), fmt.Errorf("%w: waiting for index %d: %w", ErrNotReady, index, err))
}

// waitVisible waits until all commands and configurations up to index are published.
//
// Raft does not pass no-ops and barriers to the state machine, so a wait for such an entry would
// last until the next write. A read index is usually not one of them (see confirmedIndex), but the
// leader does not know the type of an entry that it has truncated. So waitVisible also checks the
// local log from time to time.
func (r *reader) waitVisible(ctx context.Context, index uint64) error {
	for {
		step, cancel := context.WithTimeout(ctx, r.cfg.CommitTimeout)
		err := r.db.WaitPublished(step, index)
		cancel()
		if err == nil || !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
		if r.raft.CommitIndex() < index {
			continue
		}
		need, err := r.logs.LastApplicable(index, r.db.Published)
		if err != nil {
			return err
		}
		if need <= r.db.Published() {
			return nil
		}
	}
}
