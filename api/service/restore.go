package service

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// maxChain bounds the files of one restore.
const maxChain = 1000

// ClusterID returns the id of the cluster whose data a restore would replace, so that a user can
// confirm it. It needs data: write.
func (a *Admin) ClusterID(ctx context.Context, c *Caller) (string, error) {
	if err := c.check(On(acl.Data, acl.Write)); err != nil {
		return "", err
	}
	return a.s.cluster.Status(ctx).ClusterID, nil
}

// Restore replaces the cluster's data by files of this node's backup directory. It verifies all
// files before it changes anything, and the new state is committed when it returns. It needs data:
// write, and acl: write for WithACL. Errors: not_found, not_a_backup, and the codes backup_*.
func (a *Admin) Restore(ctx context.Context, c *Caller, in wire.RestoreRequest) (wire.RestoreResult, error) {
	for _, path := range in.Path {
		c.AddSubject([]byte(path))
	}
	if err := c.mayRestore(ctx, in.WithACL); err != nil {
		return wire.RestoreResult{}, err
	}
	dir := a.s.cfg.Data.Dir
	switch {
	case dir == nil:
		return wire.RestoreResult{}, errNoBackupDir
	case len(in.Path) == 0:
		return wire.RestoreResult{}, BadRequest("path is missing: the backup to restore, or a list of a full one and its increments")
	case len(in.Path) > maxChain:
		return wire.RestoreResult{}, BadRequest("%d paths, at most %d", len(in.Path), maxChain)
	}
	job, end, err := c.beginJob(ctx, RestoreJob)
	if err != nil {
		return wire.RestoreResult{}, err
	}
	defer end()
	var files []backup.File
	for _, path := range in.Path {
		f, err := dir.Open(path)
		if err != nil {
			return wire.RestoreResult{}, fileError(err)
		}
		defer f.Close()
		files = append(files, f)
	}
	return a.restore(ctx, job, c, files, in.Path, in.WithACL)
}

// RestoreUpload is Restore for one complete backup in the request. It calls body once, after it has
// authorized the request. The reader must end with the context.
func (a *Admin) RestoreUpload(ctx context.Context, c *Caller, body func(context.Context) io.Reader, withACL bool) (wire.RestoreResult, error) {
	if err := c.mayRestore(ctx, withACL); err != nil {
		return wire.RestoreResult{}, err
	}
	job, end, err := c.beginJob(ctx, RestoreJob)
	if err != nil {
		return wire.RestoreResult{}, err
	}
	defer end()
	f, err := backup.Spool(a.s.cfg.Data.SpoolDir, a.s.cfg.Data.Dir.Keys(), body(job), a.s.node.CheckFreeSpace)
	if err != nil {
		return wire.RestoreResult{}, fileError(err)
	}
	defer f.Close()
	if err := c.Reauthorize(ctx); err != nil {
		return wire.RestoreResult{}, err
	}
	if err := c.mayReplaceTokens(ctx, withACL); err != nil {
		return wire.RestoreResult{}, err
	}
	return a.restore(ctx, job, c, []backup.File{f}, []string{"the uploaded backup"}, withACL)
}

func (c *Caller) mayRestore(ctx context.Context, withACL bool) error {
	if err := c.require(On(acl.Data, acl.Write)); err != nil {
		return err
	}
	return c.mayReplaceTokens(ctx, withACL)
}

// mayReplaceTokens checks the caller's token against this node's newest state. Like the operations
// of Tokens, a restore with tokens needs a token even while tokens are off.
func (c *Caller) mayReplaceTokens(ctx context.Context, withACL bool) error {
	if err := c.recheck(); err != nil || !withACL {
		return err
	}
	if c.tokens == nil {
		return c.requireToken(ctx, On(acl.ACL, acl.Write))
	}
	return c.check(On(acl.ACL, acl.Write))
}

// restore verifies and restores a chain of files. job is the context of beginJob for ctx.
func (a *Admin) restore(ctx, job context.Context, c *Caller, files []backup.File, names []string, withACL bool) (wire.RestoreResult, error) {
	if err := a.s.mayWrite(); err != nil {
		return wire.RestoreResult{}, err
	}
	if withACL { // the restore may remove the caller's token, which must not end it half way
		client, cancel := a.s.untilDrained(ctx)
		defer cancel(nil)
		timed, stop := context.WithTimeout(client, a.s.cfg.Data.Timeout)
		defer stop()
		job = timed
	}
	begin, log := time.Now(), a.s.cfg.Logger.With("request_id", c.RequestID)
	chain, err := backup.NewChain(job, a.s.cfg.Data.Dir.Keys(), files, names, a.s.node.CheckFreeSpaceFor)
	if err != nil {
		return wire.RestoreResult{}, fileError(err)
	}
	src, err := chain.Source(job, nil)
	if err != nil {
		return wire.RestoreResult{}, fileError(err)
	}
	if err := c.mayReplaceTokens(ctx, withACL); err != nil { // reading the files has taken a while
		return wire.RestoreResult{}, err
	}
	log.Warn("restoring a backup", "index", chain.Header.Index, "cluster_id", chain.Header.ClusterID, "files", len(files), "bytes", chain.Bytes)
	counted := &backup.ACLCounter{Source: src}
	index, err := a.s.node.Restore(c.withIdentity(job), counted, raftstore.RestoreOptions{WithACL: withACL})
	if errors.Is(err, raftstore.ErrAccessChanged) {
		return wire.RestoreResult{}, cmp.Or(c.catchUp(ctx), error(errWriteOutdated))
	}
	if err != nil {
		return wire.RestoreResult{}, outcome(fileError(err))
	}
	log.Warn("backup restored", "index", index, "with_acl", withACL, "took", time.Since(begin))
	return wire.RestoreResult{
		DurationMS: time.Since(begin).Milliseconds(), Index: index, Backup: describeBackup(chain.Header),
		ACL: wire.RestoredACL{Tokens: counted.Tokens, Policies: counted.Policies, Restored: withACL},
	}, nil
}

// fileErrors has the codes of errors about backup files. They are not in sentinels, because the
// same errors are internal ones if they concern the node's own files. The first match wins.
var fileErrors = []struct {
	is   error
	code string
}{
	{backup.ErrBadPath, "bad_request"},
	{backup.ErrNotFound, "not_found"},
	{snapshot.ErrNotSnapshot, "not_a_backup"},
	{snapshot.ErrTooNew, "backup_too_new"},
	{logformat.ErrTooOld, "backup_too_old"},
	{encryption.ErrNoKey, "backup_key"},
	{encryption.ErrWrongKey, "backup_key"},
	{snapshot.ErrCorrupt, "backup_corrupt"},
	{encryption.ErrDamaged, "backup_corrupt"},
	{snapshot.ErrChain, "backup_chain"},
	{fs.ErrPermission, "permission"},
}

// fileError gives an error about a file its code. It returns other errors unchanged.
func fileError(err error) error {
	if errors.As(err, new(*Error)) || errors.Is(err, ErrClientGone) || errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return err
	}
	if errors.Is(err, backup.ErrExists) {
		return Errorf("exists", `%s; send "overwrite":true to replace it, or choose another path`, err)
	}
	for _, e := range fileErrors {
		if errors.Is(err, e.is) {
			return Errorf(e.code, "%s", err)
		}
	}
	if errors.As(err, new(*fs.PathError)) && sentinelError(err) == nil {
		return Errorf("file_error", "%s", err)
	}
	return err
}
