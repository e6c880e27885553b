package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/blobs"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Draft is the next Dir while it is filled beside the live one, whose reads and writes continue.
// One goroutine at a time may use it. It ends with Store.Replace, Discard or an error, and must end
// before the Store is closed. After a crash, the start removes its files.
type Draft struct {
	// dir is nil after the end. On disk it has only its path, Badger and the blobs.
	dir *Dir
	// tables and blobFiles are verified.
	tables    []badger.TableInfo
	blobFiles []uint32
}

// NewDraft returns a Draft with the records of src, which has verified them by then.
func (s *Store) NewDraft(ctx context.Context, src snapshot.Source) (*Draft, error) {
	if since := src.Header().Since; since != 0 {
		return nil, fmt.Errorf("the snapshot is an increment since %d", since)
	}
	d, err := s.emptyDir()
	if err != nil {
		return nil, err
	}
	draft := &Draft{dir: d}
	if err := draft.Add(ctx, src); err != nil {
		return nil, err
	}
	return draft, nil
}

// emptyDir creates the Dir of a Draft.
func (s *Store) emptyDir() (_ *Dir, err error) {
	if s.opts.InMemory { // Badger cannot be closed and opened again, so the open one is filled
		return s.openDir("", false)
	}
	s.namingMu.Lock()
	name, err := makeNextDir(s.root)
	s.namingMu.Unlock()
	if err != nil {
		return nil, err
	}
	failpoint.Hit("replace.after-mkdir")
	d := s.closedDir(name)
	d.path = filepath.Join(s.root, name)
	d.blobs, err = blobs.Open(d.path, s.opts.EncryptionKey, nil, 0)
	if err == nil { // without compactors, because nothing would verify their input
		d.bdb, err = badger.OpenManaged(s.opts.badgerOptions(d.path, s.log.Named("badger")).WithNumCompactors(0))
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(d.path))
	}
	return d, nil
}

// Add stores more records, whose keys the Draft must not have yet. Its time does not depend on the
// earlier records. Call it at most once: each call fills another of Badger's levels.
func (f *Draft) Add(ctx context.Context, src snapshot.Source) error {
	err := f.dir.load(ctx, src)
	if err == nil {
		err = f.verifyNewFiles(ctx)
	}
	if err != nil {
		f.Discard()
	}
	return err
}

// verifyNewFiles reads what the last load has written, and verifies its checksums.
func (f *Draft) verifyNewFiles(ctx context.Context) error {
	d := f.dir
	if d.path == "" {
		return nil
	}
	failpoint.Hit("replace.after-load")
	tables, blobFiles := f.tables, f.blobFiles
	f.tables, f.blobFiles = d.bdb.Tables(), d.blobs.List()
	if err := d.blobs.Verify(blobFiles, func(int64) error { return ctx.Err() }); err != nil {
		return err
	}
	return badgerfiles.VerifyTablesExcept(ctx, d.path, d.store.opts.EncryptionKey, tables)
}

// Discard removes the records. It does nothing after the end, or if f is nil.
func (f *Draft) Discard() {
	if f == nil || f.dir == nil {
		return
	}
	f.dir.superseded.Store(true)
	f.dir.shut()
	f.dir = nil
}

// finish ends the Draft, and returns its state at index: durable and open, but not live yet.
func (f *Draft) finish(ctx context.Context, index uint64) (*Dir, error) {
	d := f.dir
	f.dir = nil
	d.durable.Store(index)
	d.watermark.Store(index)
	if d.path == "" {
		d.newestWrite.Store(d.bdb.MaxVersion())
		d.published.Store(index)
		d.empty.known = index
		d.savedWatermark = index
		d.updateDiscardVersion(index) // all data is in tables
		return d, nil
	}
	opened, err := d.reopen(ctx)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(d.path))
	}
	return opened, nil
}

// reopen closes the Dir of a Draft, makes it durable, and opens it as a start would.
func (d *Dir) reopen(ctx context.Context) (*Dir, error) {
	defer d.blobs.Close()
	if err := d.bdb.Close(); err != nil {
		return nil, err
	}
	failpoint.Hit("replace.after-fill")
	d.guard = d.newGuard()
	d.logs = badgerfiles.NewLogs(d.path, nil, badgerfiles.LogState{})
	if err := errors.Join(d.logs.Sync(ctx), d.writeState(), filesys.Sync(d.store.root)); err != nil {
		return nil, err
	}
	failpoint.Hit("replace.after-sync")
	return d.store.openDir(d.name, true) // the tables and blobs are verified already
}
