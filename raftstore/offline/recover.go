// Package offline works on the data directories of nodes that are not running. See
// raftstore/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// Recovery describes the plan and the result of Recover.
type Recovery struct {
	NodeID, ClusterID string
	// Before are the members by the newest configuration of this node.
	Before []raftstore.Server
	// Address is this node's Raft address after the recovery.
	Address string
	// Term and Index identify the last entry of this node: all entries up to it are kept, also
	// uncommitted ones.
	Term, Index uint64
	// Backup is the directory with copies of the changed files, set by Recover.
	Backup string
}

// Recover makes a node the only member of its cluster, after the majority is permanently lost. The
// node must not be running. From then on all entries in its log count as committed: entries that no
// majority had may come back, entries that only the lost nodes had are lost. Other nodes then join
// it with empty data directories. addr is the node's Raft address; "" keeps the one that it had.
// The log of changes shows the recovery with statedName as its unverified author.
//
// confirm is called with the plan before anything changes; its error ends Recover. An interrupted
// Recover may be repeated; until it has completed, the node does not start. Indexes continue far
// above the last entry, and the history begins there. Errors: raftstore.ErrLocked if the node is
// running, ErrBadConfig, ErrDamaged.
func Recover(
	ctx context.Context, cfg raftstore.Config, addr, statedName string, confirm func(Recovery) error,
) (plan Recovery, err error) {
	if cfg.InMemory || cfg.DataDir == "" {
		return plan, fmt.Errorf("%w: there is nothing to recover without a data directory", raftstore.ErrBadConfig)
	}
	if err := datadir.IsNode(cfg.DataDir); err != nil {
		return plan, fmt.Errorf("%w: %s is not a node's data directory: %w", raftstore.ErrBadConfig, cfg.DataDir, err)
	}
	cfg.History.Off = true // cfg lacks the node's limits, so an open history would be trimmed
	files, origin, err := startup.Open(cfg.Files(), true)
	if err != nil {
		return plan, err
	}
	defer files.Close()
	r := &recovery{Files: files, dir: cfg.DataDir, origin: origin}
	r.fsm, err = fsm.New(files.DB, cfg.Files().Logger, prometheus.NewRegistry(), fsm.WithHold())
	if err != nil {
		return plan, err
	}
	defer r.fsm.Close()
	plan, err = r.plan(addr)
	if err != nil {
		return plan, err
	}
	if err := confirm(plan); err != nil {
		return plan, err
	}
	plan.Backup, err = datadir.Keep(r.dir, datadir.LogName, datadir.SnapshotName, datadir.ClusterFile,
		startup.CheckpointFile)
	if err != nil {
		return plan, err
	}
	failpoint.Hit("recover.after-backup")
	// From here on the engine may have entries that no other node ever had.
	if err := r.BeginRecovery(""); err != nil {
		return plan, err
	}
	// This node's data is the cluster's from now on.
	err = errors.Join(r.ID.SetRemoved(false), r.ID.SetDiverged(""), r.ID.Establish(), r.ID.SetCaughtUp(plan.Index))
	if err != nil {
		return plan, err
	}
	if plan.Term > r.Log.Stable.Term() { // a start would refuse such an old vote file
		if err := r.Log.SetTerm(plan.Term); err != nil {
			return plan, fmt.Errorf("storing the Raft term: %w", err)
		}
	}
	failpoint.Hit("recover.after-begin")
	err = r.applyLog(ctx, plan.Index)
	if failed, ok := errors.AsType[*entryError](err); ok {
		return plan, fmt.Errorf("%w: %w: if no other version can, run "+
			"`konsul cluster recover --skip %d --data-dir %s`, and repeat this command",
			raftstore.ErrDamaged, failed, failed.index, wire.ShellQuote(filepath.Clean(r.dir)))
	}
	if err != nil {
		return plan, err
	}
	failpoint.Hit("recover.after-apply")
	if err := r.writeSnapshot(ctx, plan, statedName, cfg.Files().Logger); err != nil {
		return plan, fmt.Errorf("%w: the previous data is in %s", err, plan.Backup)
	}
	return plan, nil
}

// recovery is a Recover or a Skip in progress.
type recovery struct {
	*startup.Files
	dir    string
	origin startup.Origin
	fsm    *fsm.FSM
}

func (r *recovery) plan(addr string) (Recovery, error) {
	last, err := r.Log.LastIndex()
	if err != nil {
		return Recovery{}, fmt.Errorf("reading log: %w", err)
	}
	plan := Recovery{NodeID: r.ID.NodeID(), ClusterID: r.ID.ClusterID(), Term: r.Log.TermOf(last), Index: last}
	var conf raft.Configuration
	base := r.origin.Base
	if base != nil {
		conf = base.Configuration
		if base.Index >= last {
			plan.Term, plan.Index = base.Term, base.Index
		}
	}
	for i := plan.Index; i > 0 && i <= last && (base == nil || i > base.Index); i-- {
		var l raft.Log
		if err := r.Log.GetLog(i, &l); err != nil {
			return plan, fmt.Errorf("reading log entry %d: %w", i, err)
		}
		if l.Type == raft.LogConfiguration {
			conf = raft.DecodeConfiguration(l.Data)
			break
		}
	}
	plan.Before = raftstore.Members(conf)
	switch {
	case plan.Index == 0 || plan.ClusterID == "":
		return plan, fmt.Errorf("%w: %s has never been in a cluster: there is nothing to recover",
			raftstore.ErrBadConfig, r.dir)
	case r.ID.Removed() && r.ID.Diverged() == "": // a diverged node may have the only copy of writes
		return plan, fmt.Errorf("%w: this node was removed from its cluster: recover a node that was still a member",
			raftstore.ErrBadConfig)
	}
	plan.Address = cmp.Or(addr, addressOf(plan.NodeID, plan.Before))
	if plan.Address == "" {
		return plan, fmt.Errorf("%w: this node, %q, is not among the members that it knows: "+
			"give its address with --raft-addr", raftstore.ErrBadConfig, plan.NodeID)
	}
	return plan, nil
}

// addressOf returns the address of the member id, or "" if there is no such member.
func addressOf(id string, members []raftstore.Server) string {
	for _, m := range members {
		if m.ID == id {
			return m.Address
		}
	}
	return ""
}

// firstToApply returns the index of the first entry after the origin.
func (r *recovery) firstToApply() uint64 {
	if base := r.origin.Base; base != nil {
		return base.Index + 1
	}
	return 1
}

// applyLog applies the entries up to last that the engine does not have yet.
func (r *recovery) applyLog(ctx context.Context, last uint64) error {
	if r.origin.Restore {
		_, rc, err := r.Snapshots.Open(r.origin.Newest.ID)
		if err != nil {
			return fmt.Errorf("opening snapshot: %w", err)
		}
		if err := r.fsm.Restore(rc); err != nil { // closes it
			return fmt.Errorf("restoring snapshot: %w", err)
		}
	}
	for i := r.firstToApply(); i <= last; i++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := r.apply(i); err != nil {
			return err
		}
	}
	return nil
}

// entryError says that the state machine fails at an entry, and not because of the disk.
type entryError struct {
	index uint64
	cause any // an error, or the value of a panic
}

func (e *entryError) Error() string {
	return fmt.Sprintf("entry %d cannot be applied: %v", e.index, e.cause)
}

// apply applies the entry at index. Errors: *entryError, and those of the disk.
func (r *recovery) apply(index uint64) (err error) {
	l := new(raft.Log)
	if err := r.Log.GetLog(index, l); err != nil {
		return fmt.Errorf("reading log entry %d: %w", index, err)
	}
	if l.Type != raft.LogCommand {
		r.fsm.Advance(index)
		return nil
	}
	defer func() {
		if p := recover(); p != nil { // as the state machine ends a process
			err = explainPanic(index, p)
		}
	}()
	r.fsm.ApplyBatch(startup.WithoutSkipped(r.ID, []*raft.Log{l}))
	return nil
}

// explainPanic returns the error for a panic of the state machine at an entry.
func explainPanic(index uint64, value any) error {
	err, ok := value.(error)
	if ok && (errors.Is(err, mvcc.ErrClosed) || store.IsNoSpace(err) || ioerr.Fixable(err)) {
		return err
	}
	return &entryError{index: index, cause: value}
}

// writeSnapshot writes a snapshot with this node as the only member, and empties the log, which
// may contain configurations. Once the snapshot has its name it is authoritative: a start that
// finds its record completes the recovery and rebuilds the engine from it, with a history that
// begins there.
func (r *recovery) writeSnapshot(ctx context.Context, plan Recovery, statedName string, log hclog.Logger) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, trans := raft.NewInmemTransport("recover")
	last := max(plan.Index, r.DB.Published()) // a restore may be ahead of the log
	index, err := snapshot.NextIndex(snapshot.Header{Index: last}, time.Now(), log.Warn)
	if err != nil {
		return err
	}
	conf := raftstore.Configuration([]raftstore.Server{{ID: plan.NodeID, Address: plan.Address, Voter: true}})
	sink, err := r.Snapshots.Create(raft.SnapshotVersionMax, index, plan.Term, conf, 1, trans)
	if err != nil {
		return fmt.Errorf("taking a snapshot: %w", err)
	}
	if err := r.BeginRecovery(sink.ID()); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	failpoint.Hit("recover.after-record")
	event := newEvent(record.LogEvent_RECOVERY, index, statedName)
	if err := r.fsm.WriteRecovered(ctx, sink, event); err != nil {
		return errors.Join(fmt.Errorf("taking a snapshot: %w", err), sink.Cancel())
	}
	failpoint.Hit("recover.after-stream")
	if err := sink.Close(); err != nil {
		return fmt.Errorf("taking a snapshot: %w", err)
	}
	failpoint.Hit("recover.after-snapshot")
	ended, err := r.EndRecovery()
	if err == nil && !ended {
		err = fmt.Errorf("the snapshot %s is gone: repeat `konsul cluster recover`", sink.ID())
	}
	return err
}

// newEvent describes an operation that happens now. No token proves who works on a directory.
func newEvent(kind record.LogEvent_Kind, index uint64, statedName string) *record.LogEvent {
	return &record.LogEvent{
		Kind: kind, Index: index, Time: record.WallMicros(time.Now()), Author: record.StatedAuthor(statedName),
	}
}
