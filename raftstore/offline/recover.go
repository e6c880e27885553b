// Package offline works on the data directories of nodes that are not running. See DESIGN.md of
// package raftstore.
package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// Recovery is what Recover finds and does.
type Recovery struct {
	NodeID, ClusterID string
	// Before are the members by the newest configuration of this node, After the new ones.
	Before, After []raftstore.Server
	// Index is the last entry of this node: all entries up to it are kept, also uncommitted
	// ones.
	Index uint64
	// Backup is the directory with copies of what is changed, set by Recover.
	Backup string
}

// Recover gives a node whose cluster has lost its majority for good a new set of members. The
// node must not be running, and must be one of them. From then on all entries in its log count
// as committed: entries that no majority had may come back, entries that only the lost nodes
// had are lost. The other members start with an empty data directory.
//
// confirm is called with the plan before anything changes; its error ends Recover. An
// interrupted Recover may be repeated; until it has completed, the node does not start.
// Indexes continue far above the newest one, and the history begins there. Errors:
// raftstore.ErrLocked if the node is running, ErrBadConfig, ErrDamaged.
func Recover(ctx context.Context, cfg raftstore.Config, members []raftstore.Server, confirm func(Recovery) error) (plan Recovery, err error) {
	if cfg.InMemory || cfg.DataDir == "" {
		return plan, fmt.Errorf("%w: there is nothing to recover without a data directory", raftstore.ErrBadConfig)
	}
	if err := datadir.IsNode(cfg.DataDir); err != nil {
		return plan, fmt.Errorf("%w: %s is not a node's data directory: %w", raftstore.ErrBadConfig, cfg.DataDir, err)
	}
	if err := checkMembers(members); err != nil {
		return plan, err
	}
	files, origin, err := startup.Open(cfg.Files(), true)
	if err != nil {
		return plan, err
	}
	defer files.Close(false)
	r := &recovery{Files: files, dir: cfg.DataDir, origin: origin}
	if r.fsm, err = fsm.New(files.DB, cfg.Files().Logger, prometheus.NewRegistry()); err != nil {
		return plan, err
	}
	defer r.fsm.Close()
	if plan, err = r.plan(members); err != nil {
		return plan, err
	}
	if err := confirm(plan); err != nil {
		return plan, err
	}
	if plan.Backup, err = datadir.Keep(r.dir, datadir.LogName, datadir.SnapshotName, datadir.ClusterFile, startup.CheckpointFile); err != nil {
		return plan, err
	}
	failpoint.Hit("recover.after-backup")
	// From here on the engine may have entries that no other node ever had.
	if err := r.BeginRecovery(""); err != nil {
		return plan, err
	}
	failpoint.Hit("recover.after-begin")
	term, err := r.applyLog(plan.Index)
	if err != nil {
		return plan, err
	}
	failpoint.Hit("recover.after-apply")
	if err := r.writeSnapshot(ctx, raftstore.Configuration(members), plan.Index, term); err != nil {
		return plan, fmt.Errorf("%w: what was there before is in %s", err, plan.Backup)
	}
	return plan, nil
}

// recovery is a Recover in progress.
type recovery struct {
	*startup.Files
	dir    string
	origin startup.Origin
	fsm    *fsm.FSM
}

func (r *recovery) plan(members []raftstore.Server) (Recovery, error) {
	last, err := r.Log.LastIndex()
	if err != nil {
		return Recovery{}, fmt.Errorf("reading log: %w", err)
	}
	plan := Recovery{NodeID: r.ID.NodeID(), ClusterID: r.ID.ClusterID(), After: members, Index: last}
	var conf raft.Configuration
	base := r.origin.Base
	if base != nil {
		conf, plan.Index = base.Configuration, max(last, base.Index)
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
		return plan, fmt.Errorf("%w: %s has never been in a cluster: there is nothing to recover", raftstore.ErrBadConfig, r.dir)
	case r.ID.Removed():
		return plan, fmt.Errorf("%w: this node was removed from its cluster: recover one that was a member to the end", raftstore.ErrBadConfig)
	}
	for _, m := range members {
		if m.ID == plan.NodeID && m.Voter {
			return plan, nil
		}
	}
	return plan, fmt.Errorf("%w: this node, %q, must be one of the members, and have a vote", raftstore.ErrBadConfig, plan.NodeID)
}

// applyLog applies the entries up to last that the engine does not have yet. It returns the term of
// the last one.
func (r *recovery) applyLog(last uint64) (term uint64, err error) {
	from := uint64(1)
	if base := r.origin.Base; base != nil {
		from, term = base.Index+1, base.Term
	}
	if r.origin.Restore {
		_, rc, err := r.Snapshots.Open(r.origin.Newest.ID)
		if err != nil {
			return 0, fmt.Errorf("opening snapshot: %w", err)
		}
		if err := r.fsm.Restore(rc); err != nil { // closes it
			return 0, fmt.Errorf("restoring snapshot: %w", err)
		}
	}
	for i := from; i <= last; i++ {
		l := new(raft.Log)
		if err := r.Log.GetLog(i, l); err != nil {
			return 0, fmt.Errorf("reading log entry %d: %w", i, err)
		}
		if term = l.Term; l.Type == raft.LogCommand {
			if err := r.apply(l); err != nil {
				return 0, err
			}
		} else {
			r.fsm.Advance(i)
		}
	}
	return term, nil
}

// apply applies one command.
func (r *recovery) apply(l *raft.Log) (err error) {
	cannot := func(why any) error {
		return fmt.Errorf("%w: entry %d cannot be applied: %v: if no other version can, run `konsul cluster recover --skip %d --data-dir %s`, and repeat this command",
			raftstore.ErrDamaged, l.Index, why, l.Index, filepath.Clean(r.dir))
	}
	defer func() {
		if p := recover(); p != nil { // as the state machine ends a process
			err = cannot(p)
		}
	}()
	logs := startup.WithoutSkipped(r.ID, []*raft.Log{l})
	if l = logs[0]; l.Type == raft.LogCommand {
		if err := command.CheckEntry(l.Data, logformat.Newest); errors.Is(err, command.ErrUndecodable) {
			return cannot(err)
		}
	}
	r.fsm.ApplyBatch(logs)
	return nil
}

// indexGap is how far above the newest entry of this node the indexes continue. The lost
// nodes may have assigned indexes in the gap to writes that are lost with them. Clients and
// backups remember these, so they must not be used again. At 10,000 writes a second the gap
// covers 79 days; JSON has room for 2^17 of them.
const indexGap = 1 << 36

// writeSnapshot writes a snapshot of the state with the new members, and empties the log, which
// may contain configurations. Once the snapshot has its name it is authoritative: a start that
// finds its record completes the recovery and rebuilds the engine from it, with a history that
// begins there.
func (r *recovery) writeSnapshot(ctx context.Context, conf raft.Configuration, last, term uint64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, trans := raft.NewInmemTransport("recover")
	index := max(last, r.DB.Published()) + indexGap // a restore may be ahead of the log
	sink, err := r.Snapshots.Create(raft.SnapshotVersionMax, index, term, conf, 1, trans)
	if err != nil {
		return fmt.Errorf("taking a snapshot: %w", err)
	}
	if err := r.BeginRecovery(sink.ID()); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	failpoint.Hit("recover.after-record")
	if err := r.fsm.WriteAs(ctx, sink, index); err != nil {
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

// checkMembers returns an error if members cannot be a cluster.
func checkMembers(members []raftstore.Server) error {
	seen, voters := map[string]bool{}, 0
	for _, m := range members {
		switch {
		case !datadir.ValidNodeID(m.ID):
			return fmt.Errorf("%w: %q is no node id", raftstore.ErrBadConfig, m.ID)
		case m.Address == "":
			return fmt.Errorf("%w: node %s has no address", raftstore.ErrBadConfig, m.ID)
		case seen[m.ID] || seen["addr "+m.Address]:
			return fmt.Errorf("%w: node %s, or its address %s, is there twice", raftstore.ErrBadConfig, m.ID, m.Address)
		}
		seen[m.ID], seen["addr "+m.Address] = true, true
		if m.Voter {
			voters++
		}
	}
	if voters == 0 {
		return fmt.Errorf("%w: no member would have a vote", raftstore.ErrBadConfig)
	}
	return nil
}
