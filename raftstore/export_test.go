package raftstore

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/internal/future"
	"github.com/neogan74/konsul/raftstore/internal/readindex"
)

// BeforeApply calls fn before each batch is applied.
func (c *Config) BeforeApply(fn func()) { c.beforeApply = fn }

// HoldHeartbeats calls fn with each acknowledged heartbeat before raft sees the
// response; nil undoes it.
func (s *Store) HoldHeartbeats(fn func(peer string)) {
	if fn == nil {
		s.trans.OnHeartbeatResponse.Store(nil)
		return
	}
	hold := func(id raft.ServerID) { fn(string(id)) }
	s.trans.OnHeartbeatResponse.Store(&hold)
}

// AskReadIndex sends this node's request for a read index to a node that it may not follow.
func (s *Store) AskReadIndex(ctx context.Context, to *Store) (uint64, error) {
	b, err := s.client.Call(ctx, to.NodeID(), to.Addr(), methodReadIndex, s.indexRequest().Encode())
	if err != nil {
		return 0, err
	}
	response, err := readindex.Decode(b)
	return response.Index, err
}

// IsConfirmedBy reports whether the request of another node would confirm this one as the leader.
func (s *Store) IsConfirmedBy(other *Store) bool {
	_, ok := s.indexConfirmedBy(other.NodeID(), other.indexRequest())
	return ok
}

// BeginSnapshot is a snapshot of raft's that is in progress until it is released.
func (s *Store) BeginSnapshot() (raft.FSMSnapshot, error) { return s.machine.Snapshot() }

// SnapshotIndex is the index of the newest snapshot.
func (s *Store) SnapshotIndex() uint64 { return s.fsm.SnapshotIndex() }

// Raft is raft itself.
func (s *Store) Raft() *raft.Raft { return s.raft }

// RoundsBegun is the number of read rounds begun so far.
func (s *Store) RoundsBegun() uint64 { return s.acks.Begun.Load() }

// FirstLogIndex is where the log starts.
func (s *Store) FirstLogIndex() uint64 {
	first, err := s.logs.FirstIndex()
	if err != nil {
		panic(err)
	}
	return first
}

// RefusedAtOnce proposes an entry and reports whether raft refused it at once.
func (s *Store) RefusedAtOnce() bool {
	return future.Refused(s.raft.Apply(command.Empty(), 0))
}

// LeaderReported acts as if the leader had reported this commit index.
func (s *Store) LeaderReported(commit uint64) { s.leaderReported(commit, time.Now()) }

// Staleness is what a stale read would return.
func (s *Store) Staleness() time.Duration {
	estimate, _ := s.staleness.Measure()
	return estimate
}

// GateSync calls fn before each sync of this node's log.
func (s *Store) GateSync(fn func()) { s.logs.Flush.Gate.Store(&fn) }

// HangAppends makes each append to this node's log wait until resume is called, as a disk
// that hangs does.
func (s *Store) HangAppends() (resume func()) {
	hang, stamp := make(chan struct{}), s.stamp
	s.logs.SetStamp(func(logs []*raft.Log) error {
		<-hang
		return stamp(logs)
	})
	return sync.OnceFunc(func() { close(hang) })
}

// HandOver is the transfer of leadership before a leader stops.
func (s *Store) HandOver(ctx context.Context) { s.handOver(ctx) }

// SetClock replaces the clock that cluster time is counted from.
func (c *Config) SetClock(now func() time.Time) { c.now = now }

// Extensions are those of an entry, as the log on disk has it.
func (s *Store) Extensions(index uint64) ([]byte, error) {
	var l raft.Log
	err := s.logs.Stored(index, &l)
	return l.Extensions, err
}

// Entry is the term of an entry, and whether it is a command.
func (s *Store) Entry(index uint64) (term uint64, isCommand bool, err error) {
	var l raft.Log
	err = s.logs.GetLog(index, &l)
	return l.Term, l.Type == raft.LogCommand, err
}

// StartedFrom is the index after which raft began to apply entries, 0 for the beginning.
func (s *Store) StartedFrom() uint64 { return s.machine.checkpoints.from }

// ForgetLogCache makes the next reads of the log come from the disk.
func (s *Store) ForgetLogCache() { s.logs.Cache.Truncate(0, ^uint64(0)) }

// Checkpoint takes a checkpoint, if that is possible now.
func (s *Store) Checkpoint() error { return s.machine.checkpoints.take() }

// AgeCheckpoint makes the last checkpoint an hour old.
func (s *Store) AgeCheckpoint() {
	points := s.machine.checkpoints
	points.mu.Lock()
	defer points.mu.Unlock()
	points.at = time.Now().Add(-time.Hour)
}

// SetDiskFull says that the disk has no space, not even for deletions.
func (s *Store) SetDiskFull(full bool) { s.setLevel(disk.NoSpace, full) }

// SetDiskShort says that the disk has space for deletions only.
func (s *Store) SetDiskShort(short bool) { s.setLevel(disk.SpaceForDeletions, short) }

// setLevel gives the disk a level if on is true, and otherwise space for all commands.
func (n *node) setLevel(level disk.Level, on bool) {
	if !on {
		level = disk.SpaceForAll
	}
	n.disk.Assume(level, nil)
}

// RefusedForSpace acts as if this node had refused the snapshot at index, which needs so many
// bytes.
func (s *Store) RefusedForSpace(index uint64, bytes int64) { s.refusal.Store(&refusal{index, bytes}) }

// TermOf is the term of an entry in this node's log, 0 = not there.
func (s *Store) TermOf(index uint64) uint64 { return s.logs.TermOf(index) }

// SetFailing says that the last append failed.
func (s *Store) SetFailing() { s.logs.FailedAt.Set(time.Now()) }

// InsertSnapshot makes b this node's newest snapshot: what it sends to others as a leader.
func (s *Store) InsertSnapshot(b []byte) error {
	list, err := s.snaps.List()
	if err != nil {
		return err
	}
	m := list[0]
	sink, err := s.snaps.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, s.trans)
	if err != nil {
		return err
	}
	if _, err := sink.Write(b); err != nil {
		return err
	}
	return sink.Close()
}

// AskOthers asks the other members whether this node is a member, as a start does.
func (s *Store) AskOthers() { s.removal.askOthers(time.Second) }

// Votes reports whether this node has the committed vote that Ready requires.
func (s *Store) Votes() bool { return s.removal.votes.Load() }

// AroundFastForwards calls fn in place of raft.Restore. install is that call, with the snapshot
// read from state.
func (s *Store) AroundFastForwards(fn func(state io.Reader, install func(io.Reader) error) error) {
	s.restorer.Install = func(meta *raft.SnapshotMeta, state io.Reader, timeout time.Duration) error {
		return fn(state, func(r io.Reader) error { return s.raft.Restore(meta, r, timeout) })
	}
}

// CutLog takes a snapshot and removes the log before it, on this node only.
func (s *Store) CutLog(ctx context.Context) error {
	if err := s.TakeSnapshot(ctx); err != nil {
		return err
	}
	return s.dropLog()
}

// SetCompacting says that the node refuses new data until a compaction has ended.
func (s *Store) SetCompacting() { s.disk.Assume(disk.SpaceForDeletions, disk.ErrCompacting) }

// CampaignLate makes this node wait much longer for its leader.
func (s *Store) CampaignLate() { s.timer.setSlowJoiner(true) }

// ProposeTick proposes a tick, and waits for its end.
func (s *Store) ProposeTick() { _, _ = s.queue.proposeTick(s.Term(), 0) }

// AskToCampaign sends the message with which a leader transfers its leadership.
func (s *Store) AskToCampaign(to *Store) error {
	return s.transfers.timeoutNow(raft.Server{ID: raft.ServerID(to.NodeID()), Address: raft.ServerAddress(to.Addr())})
}
