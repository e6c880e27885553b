package fsm

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Backup streams the state as of the last applied index to w: all of it or, if since is not 0, the
// changes after that index, deletions included. Writes continue. Errors: those of CheckSince,
// before anything is written. begin, if not nil, is called with the header before the first write.
// Nothing is durable on return.
func (f *FSM) Backup(
	ctx context.Context, w io.Writer, since uint64, begin func(snapshot.Header),
) (snapshot.Header, snapshot.Footer, error) {
	s, err := f.Snapshot()
	if err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	defer s.Release()
	p := s.(*pinned)
	h, err := f.backupHeader(p.header, since)
	if err != nil {
		return h, snapshot.Footer{}, err
	}
	if begin != nil {
		begin(h)
	}
	footer, err := f.stream(ctx, w, p.view, h)
	return h, footer, err
}

// backupHeader adds the fields of a backup to the header of a pinned state.
func (f *FSM) backupHeader(h snapshot.Header, since uint64) (snapshot.Header, error) {
	if err := f.CheckSince(since, h.Index); err != nil {
		return h, err
	}
	var err error
	h.Marker, h.Timeline, err = f.MarkerAt(h.Index)
	if err != nil || since == 0 {
		return h, err
	}
	h.Since = since
	h.SinceMarker, _, err = f.MarkerAt(since)
	return h, err
}

// MarkerAt returns the backup marker and the timeline of the state at an index. Errors:
// mvcc.CompactedError, mvcc.FutureIndexError.
func (f *FSM) MarkerAt(index uint64) (marker snapshot.Marker, timeline uint32, err error) {
	view, err := f.db.ViewAt(index)
	if err != nil {
		return 0, 0, err
	}
	defer view.Close()
	rec, err := view.Backups()
	return snapshot.Marker(rec.Marker), rec.Timeline, err
}

// BackupAt is Backup for the earlier state that h describes. The file gets that header. Errors:
// mvcc.CompactedError, before anything is written.
func (f *FSM) BackupAt(ctx context.Context, w io.Writer, h snapshot.Header) error {
	view, err := f.db.Snapshot(h.Index)
	if err != nil {
		return fmt.Errorf("backing up index %d: %w", h.Index, err)
	}
	defer view.Close()
	view.Recount() // the engine has only the counts of its newest state
	_, err = f.stream(ctx, w, view, h)
	return err
}

func (f *FSM) stream(
	ctx context.Context, w io.Writer, view *mvcc.SnapshotView, h snapshot.Header,
) (snapshot.Footer, error) {
	// The stream ends when ctx ends or the state machine closes.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.ctx, cancel)()
	footer, err := view.WriteTo(ctx, w, h)
	if err != nil {
		if f.ctx.Err() != nil {
			err = ErrClosed
		}
		return footer, fmt.Errorf("backing up index %d: %w", h.Index, err)
	}
	return footer, nil
}

// LastChange returns an index after which only ticks and markers of backups have changed the state:
// an increment since that index, or since a later one, has no data.
func (f *FSM) LastChange() uint64 {
	f.mu.Lock() // an index is published before noteChanges runs
	defer f.mu.Unlock()
	return f.changed
}

// noteChanges advances LastChange if changes has more than the cluster time and markers of backups.
// f.mu is held.
func (f *FSM) noteChanges(changes []history.Change) {
	for _, c := range changes {
		bookkeeping := bytes.Equal(c.Key, keys.TimeKey()) ||
			bytes.Equal(c.Key, keys.BackupsKey()) ||
			bytes.Equal(c.Key, keys.AnnotationKey())
		if !bookkeeping {
			f.changed = max(f.changed, f.applied)
			return
		}
	}
}

// CheckSince returns mvcc.CompactedError or mvcc.FutureIndexError if no increment can lead from
// since to index. The stream checks that too, but then the HTTP status has been sent.
func (f *FSM) CheckSince(since, index uint64) error {
	switch oldest := f.db.OldestSince(); {
	case since == 0:
	case since > index:
		return &mvcc.FutureIndexError{Newest: index}
	case since < oldest:
		return fmt.Errorf("an increment since index %d is no longer possible, take a full backup: %w",
			since, &mvcc.CompactedError{Oldest: oldest})
	}
	return nil
}

// applyBackupMarker gives the state a new marker when a backup begins. At the end of a full backup
// it records its index, for the health report; a late entry never lowers it.
func applyBackupMarker(tx *entryTx, m *command.BackupMarker) (*command.Result, error) {
	res := resultOf(tx, command.Result_OK)
	if m.Full >= tx.Index() {
		return res, nil // a backup of another cluster or of a state before a restore
	}
	var rec record.Backups
	if _, err := tx.read(keys.BackupsKey(), &rec); err != nil {
		return nil, err
	}
	if m.Full == 0 {
		rec.Marker = uint64(snapshot.Marker(rec.Marker).Next(m.Random))
		rec.Timeline = cmp.Or(m.Timeline, rec.Timeline)
	}
	rec.Full = max(rec.Full, m.Full)
	return res, setRecord(tx, keys.BackupsKey(), &rec)
}
