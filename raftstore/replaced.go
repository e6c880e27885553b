package raftstore

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/replaced"
)

// ReplacedState is a state that a restore has replaced, and that a member keeps as a backup.
type ReplacedState = replaced.State

// saveStep is more than the save of a replaced state writes between two checks of the free space.
const saveStep = 20 << 20

// openKeeper is called before other members can connect.
func (s *Store) openKeeper() (err error) {
	s.keeper, err = replaced.Open(replaced.Options{
		DataDir: s.cfg.dir(),
		DB:      s.db,
		Keys:    s.files.Keys,
		// It may use the minimum, because it then frees a whole engine.
		CheckSpace: func() error { return s.disk.FitsAboveReserve("saving the replaced state", saveStep) },
		Free: func() int64 {
			free, _ := datadir.HasSpace(s.cfg.dir(), 0, 0)
			return free
		},
		LastRestore: s.fsm.RestoreIndex(),
		Switching:   (&switchWatch{node: s.node}).switching,
		Others: func() []raft.Server {
			return slices.DeleteFunc(slices.Clone(s.servers()), func(m raft.Server) bool {
				return string(m.ID) == s.NodeID()
			})
		},
		Server:  s.server,
		Client:  s.client,
		Timeout: s.cfg.RequestTimeout,
		Logger:  s.log,
	})
	return err
}

// finishTime is how long a replaced state waits for a fast-forward that may lack space.
const finishTime = 10 * time.Second

// savePatience returns how long a replaced state waits for a fast-forward, which a save would slow
// down. On a tight disk the fast-forward may be waiting for the space of the old engine.
func (n *node) savePatience() time.Duration {
	if n.disk.FitsAboveMinimum("the fast-forward", 2*n.db.Store().DataBytes()) != nil {
		return finishTime
	}
	return finishTime + n.db.ScanTime()
}

// switchWatch is for one goroutine.
type switchWatch struct {
	*node
	finishing time.Time // when the fast-forward began; zero = there is none
}

// switching reports whether writes pause for a restore. A fast-forward counts for savePatience.
func (w *switchWatch) switching() bool {
	p, err := w.RestoreProgress()
	if p.Phase != wire.RestoreFinishing {
		w.finishing = time.Time{}
		return err != nil || p.Phase == wire.RestoreVerifying || p.Phase == wire.RestoreBuilding
	}
	if w.finishing.IsZero() {
		w.finishing = time.Now()
	}
	return time.Since(w.finishing) < w.savePatience()
}

// ReplacedStates returns the states that this node keeps, the oldest first. It needs no leader.
func (s *Store) ReplacedStates() ([]ReplacedState, error) { return s.keeper.List() }

// FindReplaced describes the state before the restore with this index, which any member may keep.
// Errors: backup.ErrNotFound.
func (s *Store) FindReplaced(ctx context.Context, restore uint64) (ReplacedState, error) {
	return s.keeper.Find(ctx, restore)
}

// OpenReplaced returns the state of FindReplaced as an unencrypted backup, which can be read until
// ctx ends. It waits until the state is saved. Errors: backup.ErrNotFound, and those of View.
func (s *Store) OpenReplaced(ctx context.Context, restore uint64) (io.ReadSeeker, error) {
	if err := s.backups.awaitBackupState(ctx, false); err != nil { // this node must know every drop
		return nil, err
	}
	state, err := s.keeper.Open(ctx, restore)
	if err != nil {
		return nil, err
	}
	return state, nil
}
