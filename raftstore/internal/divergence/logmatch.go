package divergence

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/status"
	"github.com/neogan74/konsul/raftstore/internal/transport"
)

// conflictElections is the number of election timeouts for which all messages of a conflicting
// leader are refused. If a majority refuses them, it elects another leader in that time.
const conflictElections = 10

// State is the part of fsm.FSM that a LogMatch reads.
type State interface {
	RestoreIndex() uint64
	LogCommitted() uint64
	SnapshotIndex() uint64
}

// Snapshots is the part of snapstore.Store that a LogMatch reads.
type Snapshots interface {
	List() ([]*raft.SnapshotMeta, error)
	TermAt(index uint64) uint64
}

// Raft is the part of raft.Raft that a LogMatch reads.
type Raft interface {
	CurrentTerm() uint64
	LastIndex() uint64
}

// LogOptions are the parts of a node that a LogMatch uses.
type LogOptions struct {
	Node
	State     State
	Snapshots Snapshots
	// Fingerprint returns that of an entry in this node's log; zero if it is missing.
	Fingerprint func(index uint64) raftlog.Fingerprint
	// ConfirmedTerm asks a leader for a read index, and returns the term in which it leads.
	ConfirmedTerm   func(id, addr string) (uint64, error)
	ElectionTimeout time.Duration
}

// LogMatch checks two assumptions of Raft before Raft gets a leader's entries: entries with the
// same index and term are equal, and a leader has every committed entry. Both are false after a
// majority has lost data. Its methods are safe for concurrent use.
type LogMatch struct {
	LogOptions
	raft Raft

	// appliedBefore is the newest entry that wrote to the engine before this start. After a crash
	// it is above the published index.
	appliedBefore uint64
	// lastAtStart is Raft's last index at this start.
	lastAtStart uint64
	// matched is the newest entry that was equal to a leader's.
	matched  atomic.Uint64
	conflict atomic.Pointer[logConflict]
}

// logConflict is an entry of this node that a leader contradicts.
type logConflict struct {
	leader, addr string
	term, index  uint64
	at           time.Time
}

func (c *logConflict) String() string {
	return fmt.Sprintf("log entry %d differs from that of node %s", c.index, c.leader)
}

// NewLogMatch is called before Raft starts. engineVersion is the highest version in the engine.
func NewLogMatch(o LogOptions, engineVersion uint64) *LogMatch {
	m := &LogMatch{LogOptions: o}
	// The versions of a restored state are not indexes of this log.
	if engineVersion > o.State.RestoreIndex() {
		m.appliedBefore = engineVersion
	}
	return m
}

// Start is called when Raft runs, before the first call of Admit or MayRead.
func (m *LogMatch) Start(r Raft) {
	m.raft = r
	m.lastAtStart = r.LastIndex()
}

// Applied returns the newest entry that this node has applied, also before a crash. The index that
// a restore publishes does not count, because the log has not reached it yet.
func (m *LogMatch) Applied() uint64 { return max(m.State.LogCommitted(), m.appliedBefore) }

// Admit returns an error for a message that Raft must not get.
func (m *LogMatch) Admit(from raft.ServerID, cmd any) error {
	old := m.conflict.Load()
	if old != nil && old.leader == string(from) && time.Since(old.at) < conflictElections*m.ElectionTimeout {
		return fmt.Errorf("refused: %s", old)
	}
	req, ok := cmd.(*raft.AppendEntriesRequest)
	if !ok || (req.PrevLogEntry == 0 && len(req.Entries) == 0) {
		return nil // a vote, a snapshot or a heartbeat has no entry to compare
	}
	// A deposed leader may lack committed entries, and Raft rejects its message. The term is read
	// last, so that it is not older than the applied entries.
	applied := m.Applied()
	if req.Term < m.raft.CurrentTerm() {
		return nil
	}
	index := m.firstConflict(req, applied)
	if index == 0 {
		m.conflict.CompareAndSwap(old, nil)
		return nil
	}
	c := &logConflict{leader: string(from), addr: string(req.Addr), term: req.Term, index: index, at: time.Now()}
	m.conflict.Store(c)
	m.Logger.Error("the leader's log contradicts this node's: members have lost acknowledged writes",
		"leader", from, "index", index)
	return fmt.Errorf("refused: %s", c)
}

// firstConflict returns the index of the first entry that req contradicts; 0 = none.
func (m *LogMatch) firstConflict(req *raft.AppendEntriesRequest, applied uint64) uint64 {
	if m.contradicts(req.PrevLogEntry, transport.Previous(req), applied) {
		return req.PrevLogEntry
	}
	last := m.raft.LastIndex()
	for _, l := range req.Entries {
		if l.Index <= last && m.contradicts(l.Index, raftlog.FingerprintOf(l), applied) {
			return l.Index
		}
	}
	return 0
}

// contradicts compares the leader's entry at index with this node's, and records a match.
func (m *LogMatch) contradicts(index uint64, leader raftlog.Fingerprint, applied uint64) bool {
	own := m.Fingerprint(index)
	// After a leader's snapshot the log lacks the entry at its index. The snapshot has its term.
	missing := own.Term == 0 && index > m.matched.Load()
	if missing && index == m.State.SnapshotIndex() && m.Snapshots.TermAt(index) == leader.Term {
		own.Term = leader.Term
	}
	switch {
	case own.Term == 0:
		return false
	case own.Term != leader.Term:
		// A leader may replace an uncommitted entry, but never an applied one.
		return index <= applied && !m.replacedBySnapshot(index, own.Term)
	case own.Sum != 0 && leader.Sum != 0 && own.Sum != leader.Sum:
		return true
	}
	m.matched.Store(max(index, m.matched.Load()))
	return false
}

// replacedBySnapshot reports whether an entry below the applied index may be an uncommitted one.
// Such entries stay in the log for a moment after a leader's snapshot is installed, and longer
// after a crash.
func (m *LogMatch) replacedBySnapshot(index, term uint64) bool {
	list, err := m.Snapshots.List()
	if err != nil {
		return true
	}
	if len(list) == 0 || index > list[0].Index {
		return false
	}
	return m.Fingerprint(list[0].Index).Term != list[0].Term || m.Fingerprint(index).Term != term
}

// MayRead returns ErrNotReady if this node's entries up to a leader's read index may differ from
// the leader's. Entries that arrived since the start have passed Admit.
func (m *LogMatch) MayRead(index uint64) error {
	if c := m.conflict.Load(); c != nil {
		return fmt.Errorf("%w: %s", status.ErrNotReady, c)
	}
	if index <= m.lastAtStart && index > m.matched.Load() {
		return fmt.Errorf("%w: its log has not been compared with the leader's yet", status.ErrNotReady)
	}
	return nil
}

// Mismatch returns an error while a leader contradicts this node's log.
func (m *LogMatch) Mismatch() error {
	if c := m.conflict.Load(); c != nil {
		return undecided(c.String())
	}
	return nil
}

// Resolve marks this node as diverged if a majority follows the conflicting leader. A leader
// returns a read index only after a majority has accepted an entry of its term, so that majority
// has its log.
func (m *LogMatch) Resolve(leads bool) {
	c := m.conflict.Load()
	if c == nil || m.Usable() != nil {
		return
	}
	if leads {
		m.conflict.CompareAndSwap(c, nil)
		return
	}
	if term, err := m.ConfirmedTerm(c.leader, c.addr); err == nil && term == c.term {
		m.Diverge(c.String())
	}
}
