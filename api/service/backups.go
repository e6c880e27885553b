package service

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

var errNoBackupDir = Errorf("not_found", "this node has no backup directory")

// backupDir requires a level on data, and returns the backup directory.
func (c *Caller) backupDir(level acl.Level) (*backup.Dir, error) {
	if err := c.require(On(acl.Data, level)); err != nil {
		return nil, err
	}
	if c.s.cfg.Data.Dir == nil {
		return nil, errNoBackupDir
	}
	return c.s.cfg.Data.Dir, nil
}

// SaveBackup writes a backup to this node's backup directory. The file is durable when it returns.
// It needs data: write. Errors: exists, compacted, disk_full, and not_found without a directory.
func (a *Admin) SaveBackup(ctx context.Context, c *Caller, in wire.BackupRequest) (wire.BackupResult, error) {
	if !in.Stale || in.Overwrite { // an outdated token may only add a stale backup
		if err := c.requireCurrentToken(ctx); err != nil {
			return wire.BackupResult{}, err
		}
	}
	dir, err := c.backupDir(acl.Write)
	if err != nil {
		return wire.BackupResult{}, err
	}
	name, err := backupName(dir, in)
	if err != nil {
		return wire.BackupResult{}, fileError(err)
	}
	ctx, end, err := c.beginJob(ctx, BackupJob)
	if err != nil {
		return wire.BackupResult{}, err
	}
	defer end()
	begin := time.Now()
	saved, err := dir.Save(func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
		return a.s.node.Backup(ctx, w, raftstore.BackupOptions{Since: in.Since, Stale: in.Stale})
	}, name)
	if err != nil {
		return wire.BackupResult{}, fileError(cmp.Or(Ended(ctx), err))
	}
	file := wire.Backup{Path: dir.Shown(saved.Name), SizeBytes: saved.Footer.Size, BackupInfo: describeBackup(saved.Header)}
	c.AddSubject([]byte(file.Path))
	a.s.cfg.Logger.Info("backup saved", "request_id", c.RequestID, "name", saved.Name, "index", file.Index, "since", in.Since, "bytes", file.SizeBytes)
	return wire.BackupResult{Backup: file, DurationMS: time.Since(begin).Milliseconds(), SHA256: hex.EncodeToString(saved.Footer.Sum[:])}, nil
}

// backupName checks the path of a request before the backup begins.
func backupName(dir *backup.Dir, in wire.BackupRequest) (name backup.Name, err error) {
	name.Replace = in.Overwrite
	if in.Path == "" {
		return name, nil
	}
	name.Path, err = dir.Resolve(in.Path)
	if err != nil {
		return name, err
	}
	return name, dir.CheckAvailable(name)
}

func describeBackup(h snapshot.Header) wire.BackupInfo {
	return wire.BackupInfo{
		Index: h.Index, Since: h.Since, ClusterID: h.ClusterID, CreatedAt: time.Unix(0, h.CreatedAt).UTC(),
		Keys: h.Keys, Services: h.Services,
	}
}

// LocalBackups lists this node's backup directory, without a Destination. It needs data: read, and
// neither a leader nor the cluster's state. Errors: not_found without a directory.
func (a *Admin) LocalBackups(ctx context.Context, c *Caller) (wire.BackupList, error) {
	dir, err := c.backupDir(acl.Read)
	if err != nil {
		return wire.BackupList{}, err
	}
	ctx, cancel := a.s.untilDrained(ctx) // longContext would end on a node without the cluster's state
	defer cancel(nil)
	found, unreadable, err := dir.List(ctx)
	if err != nil {
		return wire.BackupList{}, fileError(err)
	}
	list := wire.BackupList{Node: a.s.NodeID()}
	for _, f := range found {
		list.Backups = append(list.Backups, wire.Backup{Path: dir.Shown(f.Name), SizeBytes: f.Size, BackupInfo: describeBackup(f.Header)})
	}
	for _, f := range unreadable {
		list.Unreadable = append(list.Unreadable, wire.UnreadableBackup(f))
	}
	return list, nil
}

// Backups is LocalBackups with the destination of the schedule, which can take 20 s to list. A
// failure of the destination is in the result.
func (a *Admin) Backups(ctx context.Context, c *Caller) (wire.BackupList, error) {
	list, err := a.LocalBackups(ctx, c)
	schedule := a.s.cfg.Data.Schedule
	if err != nil || schedule == nil || schedule.Every == 0 {
		return list, err
	}
	ctx, cancel := a.s.untilDrained(ctx)
	defer cancel(nil)
	ranges, err := schedule.Ranges(ctx)
	list.Destination = &wire.BackupDestination{Location: schedule.Store.String()}
	for _, r := range ranges {
		list.Destination.Ranges = append(list.Destination.Ranges, wire.BackupRange(r))
	}
	if err := cmp.Or(err, schedule.Status().Err); err != nil {
		list.Destination.Error = err.Error()
	}
	return list, nil
}

// copySize is how many bytes of a file are copied between two checks of the context.
const copySize = 32 << 10

// CopyBackup writes a file of LocalBackups to w, as it is stored. It calls begin before the first
// write. It needs data: read. Errors: not_found.
func (a *Admin) CopyBackup(ctx context.Context, c *Caller, path string, w io.Writer, begin func()) error {
	dir, err := c.backupDir(acl.Read)
	if err != nil {
		return err
	}
	ctx, end, err := c.beginJob(ctx, BackupJob)
	if err != nil {
		return err
	}
	defer end()
	all, _, err := dir.List(ctx)
	if !slices.ContainsFunc(all, func(b backup.Info) bool { return dir.Shown(b.Name) == path }) {
		return fileError(cmp.Or(err, backup.ErrNotFound))
	}
	f, err := dir.Open(path)
	if err != nil {
		return fileError(err)
	}
	defer f.Close()
	begin()
	for err == nil && ctx.Err() == nil {
		_, err = io.CopyN(w, f, copySize)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return cmp.Or(err, ctx.Err())
}

// BackupStream selects the backup that StreamBackup writes.
type BackupStream struct {
	// Since and Stale are as in wire.BackupRequest.
	Since uint64
	Stale bool
	// Begin is called before the first write, with a name for the file. It must not be nil.
	Begin func(info wire.BackupInfo, name string)
}

// StreamBackup writes a new, unencrypted backup to w, and sets the caller's position. It needs
// data: read. Errors: compacted.
func (a *Admin) StreamBackup(ctx context.Context, c *Caller, w io.Writer, o BackupStream) error {
	if err := c.require(On(acl.Data, acl.Read)); err != nil {
		return err
	}
	ctx, end, err := c.beginJob(ctx, BackupJob)
	if err != nil {
		return err
	}
	defer end()
	out := &gatedWriter{w: w}
	_, _, err = a.s.node.Backup(ctx, out, raftstore.BackupOptions{Since: o.Since, Stale: o.Stale, Begin: func(h snapshot.Header) {
		out.err = c.recheck()
		if out.err != nil { // the backup may have the deletion of the token
			return
		}
		c.setPosition(Position{Index: h.Index, Leader: a.s.Leader().ID})
		o.Begin(describeBackup(h), backup.DefaultName(h))
	}})
	if err != nil {
		return fileError(cmp.Or(out.err, Ended(ctx), err))
	}
	return nil
}

// gatedWriter writes to w unless err is set.
type gatedWriter struct {
	w   io.Writer
	err error
}

func (g *gatedWriter) Write(p []byte) (int, error) {
	if g.err != nil {
		return 0, g.err
	}
	return g.w.Write(p)
}

// EncryptsBackups reports whether this node encrypts the files in its backup directory.
func (a *Admin) EncryptsBackups() bool { return a.s.cfg.Data.Dir.Keys() != nil }
