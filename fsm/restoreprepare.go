package fsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
)

// A COMMIT copies most records of a backup unchanged, whatever the state before it. So a node can
// verify the pieces and store these records in a draft while it still applies writes. The COMMIT
// adds the others. A node that has not prepared it, or has restarted since, does so at the COMMIT.

// maxSavedRest bounds preparation.savedRest, in bytes. It does not affect the result.
const maxSavedRest = 32 << 20

// preparation reads all pieces of a restore. Its result depends only on them.
type preparation struct {
	id     string
	chunks uint64
	read   atomic.Uint64 // the number of pieces, for the progress
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are set

	err    error
	header snapshot.Header
	footer snapshot.Footer
	times  backupTimes
	// draft has the records that do not depend on the COMMIT. savedRest is a snapshot file with the
	// others, or nil if they are too large: the COMMIT then reads the pieces again.
	draft     *store.Draft
	savedRest []byte
}

// dependsOnCommit reports whether a COMMIT may read, change or omit a record of the backup.
func dependsOnCommit(r snapshot.Record, scratch *record.KV) bool {
	if kind, _ := keys.KindOf(r.Key); kind != keys.KindKV {
		return bytes.HasPrefix(r.Key, []byte(keys.SysPrefix))
	}
	return keys.DecodeKVInto(r.Value, scratch) != nil || scratch.Deadline != 0 || scratch.Session != ""
}

// PrepareCommit returns when this node has prepared the COMMIT of the restore whose last piece is
// the entry lastPiece, or has failed to, or if that restore is over. The work continues if ctx ends
// first.
func (f *FSM) PrepareCommit(ctx context.Context, lastPiece uint64) error {
	if err := f.db.WaitPublished(ctx, lastPiece); err != nil {
		return err
	}
	p, err := f.beginPreparation(lastPiece)
	if p == nil {
		return err
	}
	select {
	case <-p.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// beginPreparation returns nil if there is nothing to prepare.
func (f *FSM) beginPreparation(lastPiece uint64) (*preparation, error) {
	f.prepareMu.Lock()
	defer f.prepareMu.Unlock()
	if f.ctx.Err() != nil || f.committing.Load() != nil {
		return nil, nil
	}
	view, err := f.db.View()
	if err != nil {
		return nil, err
	}
	defer view.Close()
	upload, err := view.Restoring()
	if err != nil || upload == nil {
		return nil, err
	}
	if changed, err := view.VersionOf(keys.RestoreKey()); err != nil || changed > lastPiece {
		return nil, err // another restore has begun
	}
	return f.prepareLocked(view.Index(), upload.Id, upload.Chunks), nil
}

// prepareLocked begins to read the pieces in the state at index, unless that has begun already. The
// caller has a view at that index.
func (f *FSM) prepareLocked(index uint64, id string, chunks uint64) *preparation {
	if p := f.prepared.Load(); p.isOf(id, chunks) {
		return p
	}
	f.prepared.Swap(nil).discard()
	ctx, cancel := context.WithCancel(context.Background()) // a shutdown waits for a COMMIT
	p := &preparation{id: id, chunks: chunks, cancel: cancel, done: make(chan struct{})}
	f.prepared.Store(p)
	view, err := f.db.RecentViewAt(index)
	go func() {
		defer close(p.done)
		if err == nil {
			defer view.Close()
			err = p.run(ctx, f.db.Store(), view, f.maxSavedRest)
		}
		p.err = err
	}()
	return p
}

// takePrepared returns the finished preparation of a COMMIT. The caller must discard it.
func (f *FSM) takePrepared(c *restoreCommit) *preparation {
	f.prepareMu.Lock()
	earlier := f.prepared.Load()
	p := f.prepareLocked(c.view.Index(), c.Id, c.Chunks)
	f.committing.Store(p)
	f.prepared.Store(nil)
	f.prepareMu.Unlock()
	<-p.done
	if p.err != nil && p == earlier { // the cause may be gone
		p.discard()
		return f.takePrepared(c)
	}
	return p
}

// DiscardPrepared frees the space that PrepareCommit has taken, unless it was for the restore with
// the id keep.
func (f *FSM) DiscardPrepared(keep string) {
	f.prepareMu.Lock()
	defer f.prepareMu.Unlock()
	if p := f.prepared.Load(); p != nil && (keep == "" || p.id != keep) {
		f.prepared.Swap(nil).discard()
	}
}

func (p *preparation) isOf(id string, chunks uint64) bool {
	return p != nil && p.id == id && p.chunks == chunks
}

// discard ends p, which may be nil, and removes its draft.
func (p *preparation) discard() {
	if p != nil {
		p.cancel()
		<-p.done
		p.draft.Discard()
	}
}

// run verifies the pieces in view, and divides their records between draft and savedRest.
func (p *preparation) run(ctx context.Context, engine *store.Store, view *mvcc.View, maxSaved int) error {
	format, err := readFormat(view)
	if err != nil {
		return err
	}
	backup, err := snapshot.NewReader(&pieces{ctx: ctx, view: view, of: p})
	if err != nil {
		return err
	}
	p.header, p.times.Source = backup.Header(), backup
	var saved bytes.Buffer
	rest, err := snapshot.NewWriter(&saved, p.header)
	if err != nil {
		return err
	}
	var scratch record.KV
	unchanged := snapshot.Filter(&p.times, func(r snapshot.Record) (bool, error) {
		depends := dependsOnCommit(r, &scratch)
		if depends && saved.Len() <= maxSaved {
			return false, rest.Write(r)
		}
		return !depends, nil
	})
	p.draft, err = engine.NewDraft(ctx, inFormat{unchanged, format})
	if err != nil {
		return fmt.Errorf("building the new engine: %w", err)
	}
	p.footer = backup.Footer()
	if _, err := rest.Close(); err != nil || saved.Len() > maxSaved {
		return err
	}
	p.savedRest = saved.Bytes()
	return nil
}

// inFormat gives records the format of this cluster's log, which decides how the engine stores
// them.
type inFormat struct {
	snapshot.Source
	format uint32
}

// Header implements snapshot.Source.
func (s inFormat) Header() snapshot.Header { return snapshot.Header{Format: s.format} }

// rest returns the records of the backup that the draft lacks. view has the pieces.
func (p *preparation) rest(view *mvcc.View) (snapshot.Source, error) {
	if p.savedRest != nil {
		return snapshot.NewReader(bytes.NewReader(p.savedRest))
	}
	backup, err := snapshot.NewReader(&pieces{ctx: context.Background(), view: view, of: p})
	var scratch record.KV
	depends := func(r snapshot.Record) (bool, error) { return dependsOnCommit(r, &scratch), nil }
	return snapshot.Filter(backup, depends), err
}

// pieces reads the pieces of a restore as one file, until ctx ends.
type pieces struct {
	ctx  context.Context
	view *mvcc.View
	of   *preparation
	seq  uint64
	rest []byte
}

func (p *pieces) Read(b []byte) (int, error) {
	for len(p.rest) == 0 {
		if p.seq == p.of.chunks {
			return 0, io.EOF
		}
		piece, found, err := p.view.Get(keys.RestoreChunkKey(p.seq))
		if err := errors.Join(err, p.ctx.Err()); err != nil {
			return 0, err
		}
		if !found {
			return 0, fmt.Errorf("%w: piece %d of a restore is missing", mvcc.ErrCorrupt, p.seq)
		}
		p.rest = piece
		p.seq++
		p.of.read.Store(p.seq)
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
