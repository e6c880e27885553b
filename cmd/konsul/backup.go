//go:build !windows

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/cmd/konsul/internal/config"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// spoolDir, in the data directory, holds uploaded backups until they are verified.
const spoolDir = "spool"

// openBackups prepares the backup directory and removes incomplete files of crashed processes. It
// keeps files that another process is writing, because nodes may share the directory.
func (n *node) openBackups(keys *encryption.Keys) error {
	dir, err := backup.New(n.cfg.Persistence.BackupDir)
	if err != nil {
		return fmt.Errorf("%w: persistence.backup_dir: %w", config.ErrInvalid, err)
	}
	dir.Encrypt(keys.Files())
	checkSpace := raftstore.BackupSpaceCheck(n.cfg.Persistence.DataDir, int64(n.cfg.Persistence.MinFreeSpace))
	dir.SetSpaceCheck(checkSpace)
	dir.Sweep(n.log)
	n.backups = dir
	if n.backupTo, err = backup.NewStore(cmp.Or(n.cfg.Backup.Destination, n.cfg.Persistence.BackupDir), checkSpace); err != nil {
		return fmt.Errorf("%w: backup.destination: %w", config.ErrInvalid, err)
	}
	return nil
}

// sweepSpool removes incomplete uploads. This node must have locked the data directory.
func (n *node) sweepSpool() {
	if !n.cfg.InMemory() {
		backup.SweepSpool(filepath.Join(n.cfg.Persistence.DataDir, spoolDir))
	}
}

func (n *node) dataConfig() service.DataConfig {
	cfg := service.DataConfig{Dir: n.backups, Schedule: n.schedule}
	if !n.cfg.InMemory() {
		cfg.SpoolDir = filepath.Join(n.cfg.Persistence.DataDir, spoolDir)
	}
	return cfg
}

// planBackups creates the backup schedule and, if it is enabled, its metrics.
func (n *node) planBackups(reg prometheus.Registerer) {
	s := n.newSchedule()
	if n.schedule = s; s.Every <= 0 {
		return
	}
	gauge := func(name, help string, value func() float64) {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "konsul", Subsystem: "backup", Name: name, Help: help}, value))
	}
	date := func(t time.Time) float64 { return float64(max(t.Unix(), 0)) } //nolint:forbidigo // a date
	gauge("interval_seconds", "How often a scheduled full backup is due (backup.schedule).", s.Every.Seconds)
	gauge("last_success_timestamp_seconds", "When the newest scheduled full backup was made; 0 if there is none or this node has not saved the backups.",
		func() float64 { return date(s.Status().LastFull) })
	gauge("increment_interval_seconds", "How often an increment is due (backup.increment_interval); 0 for never.", s.Increment.Seconds)
	gauge("recovery_point_timestamp_seconds", "The time up to which the destination has all writes; 0 if it has none or this node has not saved the backups.",
		func() float64 { return date(s.Status().RecoveryPoint) })
	gauge("failing", "1 while this node saves the scheduled backups and they fail or are late.", func() float64 {
		if s.Status().Err != nil {
			return 1
		}
		return 0
	})
}

func (n *node) newSchedule() *backup.Schedule {
	cfg := n.cfg.Backup
	return &backup.Schedule{
		Store: n.backupTo, Keys: n.backups.Keys(), Log: n.log.Named("backup"),
		Every: cfg.Schedule, Increment: cfg.IncrementInterval, Keep: cfg.Keep,
		Cluster: n.store.ClusterID, Position: n.store.BackupPosition,
		Mine: func() bool {
			if cfg.Node == config.BackupByLeader {
				return n.store.IsLeader()
			}
			return cfg.Node == n.store.NodeID()
		},
		Save: func(ctx context.Context, w io.Writer, since uint64, begin func(snapshot.Header)) error {
			_, _, err := n.store.Backup(ctx, w, raftstore.BackupOptions{Since: since, Continuous: cfg.IncrementInterval > 0, Begin: begin})
			return err
		},
	}
}
