package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// OpenEmbedded opens or creates an embedded store in dir, or in memory if dir is "".
// It is the only member of its cluster and has no port. It returns when the store leads and has
// applied its whole log. Where a node would end the process, this store halts; see haltErr.
//
// Errors: those of Open, and those for which store.IsNoSpace holds.
func OpenEmbedded(dir string, syncWrites bool, log hclog.Logger) (*Store, error) {
	cfg := Config{
		embedded:      true,
		NodeID:        datadir.EmbeddedID,
		AdvertiseAddr: "no-port", // Raft needs an address, and shows it in its log
		InMemory:      dir == "",
		SyncWrites:    syncWrites,
		Logger:        log,
		// No caller reads the past, and no follower needs old entries.
		History:             mvcc.History{Limits: history.Limits{Off: true}},
		TrailingLogs:        1,
		SnapshotRetention:   1,
		MaintenanceInterval: 5 * time.Minute,
	}
	if !cfg.InMemory {
		dir, err := filepath.Abs(dir) // the program may change its working directory
		if err != nil {
			return nil, err
		}
		cfg.DataDir = dir
		if err := datadir.Make(dir); err != nil {
			return nil, err
		}
		size, _, _, err := filesys.Space(dir)
		if err != nil {
			return nil, fmt.Errorf("measuring the disk of %s: %w", dir, err)
		}
		// 256 MiB is a node's default. This store has no option for it, so a small disk lowers it.
		cfg.MinFreeSpace = max(min(256<<20, size/2), cfg.Badger.Headroom())
	}
	s, err := Open(cfg)
	if err != nil {
		return nil, err
	}
	if err := s.leadAlone(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// leadAlone forms a cluster of one, makes this store its leader, and records its id and format. For
// a node, package cluster does that.
func (s *Store) leadAlone() error {
	if !s.HasState() {
		clusterID := cmp.Or(s.ClusterID(), datadir.NewID()) // a crash may have left only the id
		self := Server{ID: s.NodeID(), Address: s.Addr(), Voter: true}
		if err := s.Bootstrap(clusterID, logformat.Newest, []Server{self}); err != nil {
			return err
		}
	}
	s.timer.wakeRaft() // it would wait up to a second for another leader
	if err := s.awaitReplay(); err != nil {
		return err
	}
	ctx := context.Background()
	if err := s.catchUp(ctx, ReadOptions{}); err != nil {
		return err
	}
	if s.disk.BelowMinimum() {
		return nil // reads and deletions need nothing more, and a later start does the rest
	}
	if err := s.backups.recordClusterID(ctx); err != nil {
		return err
	}
	if s.Format() == logformat.Newest {
		return nil
	}
	_, err := s.Apply(ctx, Own("log format", &command.FormatRaise{Format: logformat.Newest}))
	return err
}

// awaitReplay waits until this store leads and has applied its log. Only the election has a time
// limit, because the time of the replay depends on the size of the log.
func (s *Store) awaitReplay() error {
	deadline := time.Now().Add(s.cfg.RequestTimeout)
	for attempt := 0; ; attempt++ {
		changed := s.LeaderChanges()
		leads := s.IsLeader()
		if err := s.haltErr(); err != nil || leads {
			return err
		}
		if err := s.db.Store().Waits(); err != nil {
			return fmt.Errorf("applying the log: %w", err)
		}
		if _, _, elected := s.Leader(); !elected && time.Now().After(deadline) {
			return fmt.Errorf("%w after %s: check that %s can be written",
				ErrNoLeader, s.cfg.RequestTimeout, s.cfg.DataDir)
		}
		s.leadership.pause(context.Background(), changed, attempt)
	}
}

const (
	// CloseEmbedded compacts if the log has at least compactLogBytes, and half the size of the
	// tables. So the cost of these compactions is proportional to the writes.
	compactLogBytes = 64 << 20
	compactTimeout  = time.Minute
)

// CloseEmbedded is Close for a store from OpenEmbedded. A node records the time and frees space on
// timers, but a command-line program may always end before the first one fires. Nothing would
// expire, and the log would grow forever. So CloseEmbedded first does that work, if it is due.
func (s *Store) CloseEmbedded() error {
	if s.cfg.InMemory || s.usable() != nil {
		return s.Close()
	}
	if _, expires := s.fsm.NextDeadline(); expires {
		// If the tick fails, records only expire later.
		_, _ = s.Apply(context.Background(), Own("expiry", &command.Tick{}))
	}
	longLog := filesys.Usage(s.logs.Dir) >= max(compactLogBytes, s.storedBytes()/2)
	if longLog || s.disk.BelowMinimum() {
		ctx, cancel := context.WithTimeout(context.Background(), compactTimeout+s.db.ScanTime())
		defer cancel()
		if _, err := s.Compact(ctx); err != nil {
			s.log.Warn("cannot free the space of old data before closing", "error", err)
		}
	}
	return s.Close()
}
