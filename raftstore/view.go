package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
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
	// MaxStale bounds the staleness of a Stale read. If the bound is not confirmed, the read
	// becomes linearizable. On a follower, this linearizable read also confirms the bound for
	// later reads, so it happens about once in that time. 0 = no bound.
	MaxStale time.Duration
	// At reads the past: the state as of this index. 0 = the newest.
	At uint64
	// MinIndex is the index that the version must have reached; the read waits for it.
	MinIndex uint64
	// Timing, if not nil, gets the time that a linearizable read waits.
	Timing *Timing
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

// View opens a version of the data for reading; close it soon.
// Errors: those of ReadIndex and Readable; ErrDiskFull if this node cannot catch up because
// its disk is full; mvcc.CompactedError and FutureIndexError for At.
func (s *Store) View(ctx context.Context, o ReadOptions) (*mvcc.View, ReadInfo, error) {
	var info ReadInfo
	info.Leader, _, _ = s.Leader()
	if o.Consistency == Stale {
		var proven time.Duration
		info.Staleness, proven = s.staleness()
		if o.MaxStale > 0 && !isWithin(proven, o.MaxStale) {
			o.Consistency, info.Staleness = Linearizable, 0
		}
	}
	if o.Consistency == Linearizable {
		if err := s.catchUp(ctx, o.Timing); err != nil {
			return nil, info, err
		}
	}
	if err := s.Readable(); err != nil {
		return nil, info, err
	}
	if err := s.waitApplied(ctx, o.MinIndex); err != nil {
		return nil, info, err
	}
	view, err := s.viewAt(o.At)
	if err != nil {
		return nil, info, err
	}
	info.Index = view.Index()
	return view, info, nil
}

func (s *Store) viewAt(index uint64) (*mvcc.View, error) {
	if index == 0 {
		return s.db.View()
	}
	return s.db.ViewAt(index)
}

// waitApplied waits until readers on this node can see index.
func (s *Store) waitApplied(ctx context.Context, index uint64) error {
	if s.db.Published() >= index {
		return nil
	}
	ctx, cancel := s.withDeadline(ctx)
	defer cancel()
	if s.disk.belowReserve() {
		// This node accepts no entries from the leader, so a long wait is useless.
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, 2*s.cfg.CommitTimeout)
		defer stop()
	}
	err := s.waitVisible(ctx, index)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, mvcc.ErrClosed):
		return ErrShuttingDown
	case s.disk.belowReserve():
		return s.disk.err()
	}
	return fmt.Errorf("%w: waiting for index %d: %w", ErrNotReady, index, err)
}

// waitVisible waits until all commands and configurations up to index are published; the state
// machine does not see no-ops and barriers.
// The leader lowers index to such an entry, but cannot where its log was compacted, so this
// also checks the local log from time to time.
func (s *Store) waitVisible(ctx context.Context, index uint64) error {
	for {
		step, cancel := context.WithTimeout(ctx, s.cfg.CommitTimeout)
		err := s.db.WaitPublished(step, index)
		cancel()
		if err == nil || !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
		if s.raft.CommitIndex() < index {
			continue
		}
		need, err := s.logs.LastApplicable(index, s.db.Published)
		if err != nil {
			return err
		}
		if need <= s.db.Published() {
			return nil
		}
	}
}

// stalenessTracker records the commit index at several times, so that a node can report since when
// its version may be stale.
type stalenessTracker struct {
	*node
	mu       sync.Mutex
	marks    []mark // oldest first
	newestAt time.Time
}

type mark struct {
	at     time.Time
	commit uint64
	// term, if not 0, is that of the leader that reported commit. The mark counts only if the entry
	// is of that term: a new leader does not know yet what the earlier ones have committed.
	term uint64
}

const (
	maxMarks  = 64
	markEvery = 5 * time.Millisecond
)

// leaderReported is called with the leader's commit index for each message from it.
func (s *Store) leaderReported(commit uint64, at time.Time) {
	s.leadership.abstains.Clear()
	s.reported.note(mark{at: at, commit: commit, term: s.raft.CurrentTerm()})
}

// note records that at m.at nothing above m.commit was committed.
func (f *stalenessTracker) note(m mark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.recentLocked(m.at) {
		return
	}
	if len(f.marks) == maxMarks {
		f.advanceLocked()
		if len(f.marks) == maxMarks || f.recentLocked(m.at) {
			return
		}
	}
	f.marks = append(f.marks, m)
}

func (f *stalenessTracker) recentLocked(at time.Time) bool {
	n := len(f.marks)
	return n > 0 && n < maxMarks && at.Sub(f.marks[n-1].at) < markEvery
}

// advanceLocked drops the marks whose commit index is visible here.
func (f *stalenessTracker) advanceLocked() {
	for len(f.marks) > 0 && f.visible(f.marks[0].commit) {
		m := f.marks[0]
		if m.at.After(f.newestAt) && f.counts(m) {
			f.newestAt = m.at
		}
		f.marks = append(f.marks[:0], f.marks[1:]...)
	}
}

// counts reports whether the entry of a mark is of the mark's term. After a snapshot from the
// leader the log may lack the entry; the mark counts then, or an idle follower would never be up to
// date.
func (f *stalenessTracker) counts(m mark) bool {
	if m.term == 0 {
		return true
	}
	term := f.logs.TermOf(m.commit)
	return term == m.term || term == 0
}

// visible reports whether readers on this node see all entries up to commit.
func (n *node) visible(commit uint64) bool {
	if commit > n.raft.CommitIndex() {
		return false // the entries here may not be the committed ones
	}
	index, err := n.logs.LastApplicable(commit, n.db.Published)
	return err == nil && index <= n.db.Published()
}

// age is how long ago this node's version was the newest; -1 = not known.
func (f *stalenessTracker) age() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advanceLocked()
	if f.newestAt.IsZero() {
		return -1
	}
	return time.Since(f.newestAt)
}

// staleness returns the time since this node's version was the newest; -1 = not known.
//
// Only proven is a bound. On a follower, the estimate is lower if a more recent message of the
// leader says so; but that message may have been delayed, above all if this node was paused.
func (s *Store) staleness() (estimate, proven time.Duration) {
	proven = s.provenStaleness()
	if s.IsLeader() {
		return proven, proven
	}
	reported := s.reported.age()
	if reported < 0 || isWithin(proven, reported) {
		return proven, proven
	}
	return reported, proven
}

// isWithin reports whether a staleness is known and at most limit.
func isWithin(staleness, limit time.Duration) bool { return staleness >= 0 && staleness <= limit }

// KeptUpWithin reports whether this node leads, or has applied all entries that the leader reported
// as committed at some time within limit. Like the staleness, this is information, not a bound.
func (s *Store) KeptUpWithin(limit time.Duration) bool {
	if s.raft.State() == raft.Leader {
		return true
	}
	estimate, _ := s.staleness()
	return isWithin(estimate, limit)
}

// provenStaleness is the time since this node's version was certainly the newest; -1 = not known. A
// follower has its proofs from its own read index requests. A leader may be stale, too: it may not
// have applied what it has committed, while a follower has.
func (s *Store) provenStaleness() time.Duration {
	now := time.Now()
	if m, ok := s.noteLeading(now); ok && s.visible(m.commit) {
		return now.Sub(m.at)
	}
	return s.confirmed.age()
}

// noteLeading records and returns the commit index of a leader. It returns false on other nodes,
// and on a new leader, whose commit index may be below that of earlier leaders.
func (s *Store) noteLeading(now time.Time) (mark, bool) {
	if !s.IsLeader() {
		return mark{}, false
	}
	at, ok := s.acceptedAt(now)
	if !ok {
		return mark{}, false
	}
	m := mark{at: at, commit: s.raft.CommitIndex()}
	s.confirmed.note(m)
	return m, true
}

// acceptedAt returns the last time at which a majority certainly accepted this node as leader: the
// send time of the heartbeats that it has acknowledged.
func (s *Store) acceptedAt(now time.Time) (time.Time, bool) {
	voters := s.voters()
	var times []time.Time
	for _, id := range voters {
		if string(id) == s.id.NodeID() {
			times = append(times, now)
		} else if at, ok := s.acks.Last(id); ok {
			times = append(times, at)
		}
	}
	majority := len(voters)/2 + 1
	if len(times) < majority {
		return time.Time{}, false
	}
	slices.SortFunc(times, time.Time.Compare)
	at := times[len(times)-majority]
	if at.After(now) {
		return now, true
	}
	return at, true
}
