package engineapi

import (
	"io"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
)

// Backup implements persistence.Engine; the file is this node's.
func (e *Engine) Backup(path string) error {
	if e.isClosed() {
		return mvcc.ErrClosed
	}
	dir, name, err := backup.Locate(e.opts.BackupDir, path)
	if err != nil {
		return err
	}
	as := backup.Name{Path: name, Replace: true}
	if err := dir.CheckAvailable(as); err != nil {
		return err
	}
	dir.Encrypt(e.opts.Keys)
	dir.SetSpaceCheck(e.store.Disk().CheckBackup)
	_, err = dir.Save(func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
		// An embedded store is never stale (see read), and needs no marker for increments.
		return e.store.Backups().Backup(e.opts.Context, w, raftstore.BackupOptions{Stale: e.embedded})
	}, as)
	return e.convert(err)
}

// Restore implements persistence.Engine, for the whole cluster.
func (e *Engine) Restore(path string) error {
	end := e.beginWrite(maxWriteBytes)
	defer end()
	if err := e.writable(); err != nil {
		return err
	}
	return e.convert(e.restore(path))
}

func (e *Engine) restore(path string) error {
	if err := e.store.Disk().CheckFreeSpace(); err != nil { // the store would retry for a minute
		return err
	}
	dir, name, err := backup.Locate(e.opts.BackupDir, path)
	if err != nil {
		return err
	}
	dir.Encrypt(e.opts.Keys)
	f, err := dir.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	ctx := e.opts.Context
	chain, err := backup.NewChain(ctx, dir.Keys(), []backup.File{f}, []string{path}, e.store.CheckRestoreSpace)
	if err != nil {
		return err
	}
	src, err := chain.Source(ctx, nil)
	if err != nil {
		return err
	}
	// An embedded store has no tokens of its own. It keeps those of the file for its next backup.
	_, err = e.store.Restore(ctx, src, raftstore.RestoreOptions{
		By:      program,
		Tenant:  fair.System,
		WithACL: e.embedded,
		Footer:  chain.Footers[0],
	})
	return err
}
