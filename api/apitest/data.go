package apitest

import (
	"context"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/restore"
)

// Backup implements backups.Node.
func (l *Local) Backup(
	ctx context.Context, w io.Writer, o raftstore.BackupOptions,
) (snapshot.Header, snapshot.Footer, error) {
	return l.FSM.Backup(ctx, w, o.Since, o.Begin)
}

// Restore implements backups.Node.
func (l *Local) Restore(ctx context.Context, src snapshot.Source, o raftstore.RestoreOptions) (uint64, error) {
	apply := func(ctx context.Context, m proto.Message, c restore.Choices) (*command.Result, error) {
		return l.Apply(ctx, raftstore.Proposal{Command: m, By: c.By, StatedName: c.StatedName, Tenant: c.Tenant})
	}
	return restore.Propose(ctx, src, o, LocalID, apply)
}

// RestoreProgress implements backups.Node.
func (l *Local) RestoreProgress() (wire.RestoreProgress, error) { return l.FSM.RestoreProgress() }

// CheckRestoreSpace implements backups.Node.
func (l *Local) CheckRestoreSpace(snapshot.Footer) error { return nil }

// ReplacedStates implements backups.Node. A Local keeps none.
func (l *Local) ReplacedStates() ([]raftstore.ReplacedState, error) { return nil, nil }

// FindReplaced implements backups.Node.
func (l *Local) FindReplaced(context.Context, uint64) (raftstore.ReplacedState, error) {
	return raftstore.ReplacedState{}, backup.ErrNotFound
}

// OpenReplaced implements backups.Node.
func (l *Local) OpenReplaced(context.Context, uint64) (io.ReadSeeker, error) {
	return nil, backup.ErrNotFound
}

// Disk implements admin.Node. It measures nothing.
func (l *Local) Disk() *disk.Monitor { return new(disk.Monitor) }
