package raftstore

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/internal/clustertime"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/restore"
)

// stateMachine is the state machine that raft calls. It passes entries and snapshots to the fsm,
// and informs the parts that depend on the applied entries.
type stateMachine struct {
	*fsm.FSM
	node        *node
	removal     *removal
	checkpoints *checkpoints
	schedule    *snapstore.Schedule
	// ticker is nil until the node is open: Raft begins to apply entries before that.
	ticker atomic.Pointer[clustertime.Ticker]
}

var _ raft.BatchingFSM = (*stateMachine)(nil)

// ApplyBatch implements raft.BatchingFSM.
func (m *stateMachine) ApplyBatch(logs []*raft.Log) []any {
	m.node.work.BeginApply()
	defer m.node.work.EndApply()
	if hook := m.node.cfg.beforeApply; hook != nil {
		hook()
	}
	results := make([]any, 0, len(logs))
	for part, err := range m.node.logs.Loaded(logs, raftlog.ApplyBytes) {
		if err != nil { // as raft does itself when it cannot read a committed entry
			m.node.cannotApply(fmt.Errorf("applying the log: %w", err))
			break
		}
		results = append(results, m.apply(part)...)
	}
	if err := m.node.haltErr(); err != nil {
		return slices.Repeat([]any{err}, len(logs))
	}
	return results
}

// apply applies complete entries. A restore that they commit takes effect at once; the log is
// fast-forwarded later, if necessary.
func (m *stateMachine) apply(logs []*raft.Log) []any {
	logs = startup.WithoutSkipped(m.node.id, logs)
	m.checkpoints.mu.Lock()
	m.checkpoints.applied(logs)
	m.noteRole()
	var out []any
	m.unlessHalted(func() { out = m.FSM.ApplyBatch(logs) })
	m.noteFormat() // before a checkpoint or a snapshot covers the entry that raised it
	m.checkpoints.mu.Unlock()
	m.schedule.Applied(logs)
	m.node.clock.Applied(logs[len(logs)-1])
	if t := m.ticker.Load(); t != nil {
		t.Applied()
	}
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			m.removal.applied(l)
		}
	}
	return out
}

// unlessHalted makes a call of the fsm, unless the store has halted. The fsm panics after it has
// reported a failure to cannotApply. If that has halted the store, the panic ends here.
func (m *stateMachine) unlessHalted(call func()) {
	if m.node.haltErr() != nil {
		return
	}
	defer func() {
		if m.node.haltErr() != nil {
			_ = recover()
		}
	}()
	call()
}

// noteRole records this node's role. It is called before entries are published: Ready must not see
// a new state together with the vote of an earlier member with this id. While Raft applies entries
// that the engine has already, the role is unknown. checkpoints.mu is held once Raft runs.
func (m *stateMachine) noteRole() {
	switch c := m.checkpoints; {
	case c.engineIndex > 0:
		m.removal.votes.Store(false)
	case c.confIndex > 0:
		m.removal.setRole(c.conf)
	}
}

// noteFormat records the log's format, so that versions that do not read it refuse the data
// directory. If the disk fails, it tries again with the next entries.
func (m *stateMachine) noteFormat() {
	if err := m.node.id.SetFormat(m.Format()); err != nil {
		m.node.log.Error("cannot record the log's format; do not start an earlier version on this data directory",
			"error", err)
	}
}

// cannotApply is called when an entry cannot be applied. If the cause is damage in the engine,
// the engine reports it, too, but not always first.
func (n *node) cannotApply(err error) {
	if errors.Is(err, mvcc.ErrClosed) { // the entry was waiting for the disk when Shutdown began
		n.halt(err)
		return
	}
	if errors.Is(err, mvcc.ErrCorrupt) {
		err = startup.ExplainDamage(err)
	} else if errors.Is(err, command.ErrUndecodable) {
		err = fmt.Errorf("%w: install the version of the other members; "+
			"if no version can apply the entry, stop all nodes and run "+
			"`konsul cluster recover --skip INDEX --data-dir DIR` on each", err)
	}
	n.cfg.Fatal(err)
}

// Restore implements raft.FSM.
func (m *stateMachine) Restore(r io.ReadCloser) error {
	m.node.snaps.Replacing()
	m.checkpoints.mu.Lock()
	if list, err := m.node.snaps.List(); err == nil && len(list) > 0 { // Raft has stored it; see noteRole
		m.removal.setRole(list[0].Configuration)
	}
	var err error
	m.unlessHalted(func() { err = m.FSM.Restore(r) })
	starting := m.ticker.Load() == nil
	if err == nil && starting { // later, Raft would panic at the error
		err = m.node.haltErr()
	}
	if err == nil {
		m.noteFormat()
	}
	m.checkpoints.restored()
	m.noteRole()
	conf := m.checkpoints.conf
	m.checkpoints.mu.Unlock()
	if err != nil {
		return err
	}
	if t := m.ticker.Load(); t != nil {
		m.node.logs.SnapshotInstalled()
		t.Applied()
		m.removal.received(conf) // sent by a leader; the configuration that a start restores may be old
	}
	return nil
}

// Snapshot implements raft.FSM. A snapshot must not contain more than raft has applied.
func (m *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	if err := m.node.haltErr(); err != nil {
		return nil, err
	}
	m.checkpoints.mu.Lock()
	ahead := m.checkpoints.engineIndex
	m.checkpoints.mu.Unlock()
	if ahead > 0 {
		return nil, fmt.Errorf("entries up to %d are still being replayed", ahead)
	}
	if m.ticker.Load() != nil && restore.Pending(m.FSM, m.node.raft) {
		return nil, fmt.Errorf("the log has not reached index %d of a restore yet", m.RestoreIndex())
	}
	snap, err := m.FSM.Snapshot()
	if err != nil {
		return nil, err
	}
	return m.node.snaps.Begin(snap), nil
}
