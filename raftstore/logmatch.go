package raftstore

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/transport"
)

// conflictElections is the number of election timeouts for which all messages of a conflicting
// leader are refused. If a majority refuses them, it elects another leader in that time.
const conflictElections = 20

// logMatch checks two assumptions of Raft before Raft gets a leader's entries: entries with the
// same index and term are equal, and a leader has every committed entry. Both are false after a
// majority has lost data. See DESIGN.md, "Divergence".
type logMatch struct {
	*node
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

// begin records how far the engine had applied the log. It is called before Raft starts.
func (m *logMatch) begin() {
	// The versions of a restored state are not indexes of this log.
	if newest := m.db.MaxVersion(); newest > m.fsm.RestoreIndex() {
		m.appliedBefore = newest
	}
}

// applied returns the newest entry that this node has applied, also before a crash.
func (m *logMatch) applied() uint64 { return max(m.fsm.LogCommitted(), m.appliedBefore) }

// admit returns an error for a message that Raft must not get.
func (m *logMatch) admit(from raft.ServerID, cmd any) error {
	if err := m.Diverged(); err != nil {
		return err
	}
	old := m.conflict.Load()
	if old != nil && old.leader == string(from) && time.Since(old.at) < conflictElections*m.cfg.Election {
		return fmt.Errorf("refused: %s", old)
	}
	req, ok := cmd.(*raft.AppendEntriesRequest)
	if !ok || (req.PrevLogEntry == 0 && len(req.Entries) == 0) {
		return nil
	}
	// A deposed leader may lack committed entries, and Raft rejects its message. The term is read
	// last, so that it is not older than the applied entries.
	applied := m.applied()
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
	m.log.Error("the leader's log contradicts this node's: members have lost acknowledged writes", "leader", from, "index", index)
	return fmt.Errorf("refused: %s", c)
}

// firstConflict returns the index of the first entry that req contradicts; 0 = none.
func (m *logMatch) firstConflict(req *raft.AppendEntriesRequest, applied uint64) uint64 {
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
func (m *logMatch) contradicts(index uint64, leader raftlog.Fingerprint, applied uint64) bool {
	own := m.logs.Fingerprint(index)
	if own.Term == 0 && index > m.matched.Load() && index == m.fsm.SnapshotIndex() && m.snaps.TermAt(index) == leader.Term {
		own.Term = leader.Term
	}
	switch {
	case own.Term == 0:
		return false
	case own.Term != leader.Term:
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
func (m *logMatch) replacedBySnapshot(index, term uint64) bool {
	list, err := m.snaps.List()
	if err != nil {
		return true
	}
	if len(list) == 0 || index > list[0].Index {
		return false
	}
	return m.logs.Fingerprint(list[0].Index).Term != list[0].Term || m.logs.Fingerprint(index).Term != term
}

// mayRead returns ErrNotReady if this node's entries up to a leader's read index may differ from
// the leader's. Entries that arrived since the start have passed admit.
func (m *logMatch) mayRead(index uint64) error {
	if c := m.conflict.Load(); c != nil {
		return fmt.Errorf("%w: %s", ErrNotReady, c)
	}
	if index <= m.lastAtStart && index > m.matched.Load() {
		return fmt.Errorf("%w: its log has not been compared with the leader's yet", ErrNotReady)
	}
	return nil
}

func (m *logMatch) mismatch() error {
	if c := m.conflict.Load(); c != nil {
		return undecided(c.String())
	}
	return nil
}

// resolve marks this node as diverged if a majority follows the conflicting leader. A leader
// returns a read index only after a majority has accepted an entry of its term, so that majority
// has its log.
func (m *logMatch) resolve(leads bool) {
	c := m.conflict.Load()
	if c == nil || m.usable() != nil {
		return
	}
	if leads {
		m.conflict.CompareAndSwap(c, nil)
		return
	}
	ctx, cancel := context.WithTimeout(m.closing, 2*m.cfg.Heartbeat)
	defer cancel()
	b, err := m.client.Call(ctx, c.leader, c.addr, methodReadIndex, nil)
	if err != nil {
		return
	}
	if response, err := decodeIndexResponse(b); err == nil && response.term == c.term {
		m.diverge(c.String())
	}
}
