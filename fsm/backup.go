package fsm

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Backup streams the state as of the last applied index to w: all of it or, if since is not 0, the
// changes after that index, deletions included. Writes continue. Errors: mvcc.CompactedError and
// FutureIndexError for since, before anything is written. begin, if not nil, is called with the
// header before the first write. Nothing is durable on return.
func (f *FSM) Backup(ctx context.Context, w io.Writer, since uint64, begin func(snapshot.Header)) (snapshot.Header, snapshot.Footer, error) {
	s, err := f.Snapshot()
	if err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	defer s.Release()
	p := s.(*pinned)
	h := p.header
	h.Since = since
	if err := f.checkSince(since, h.Index); err != nil {
		return h, snapshot.Footer{}, err
	}
	if begin != nil {
		begin(h)
	}
	// The stream ends when ctx ends or the state machine closes.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.ctx, cancel)()
	footer, err := p.view.WriteTo(ctx, w, h)
	if err != nil {
		if f.ctx.Err() != nil {
			err = ErrClosed
		}
		return h, footer, fmt.Errorf("backing up index %d: %w", h.Index, err)
	}
	return h, footer, nil
}

// LastChange returns an index after which only ticks and marks of backups have changed the state:
// an increment since that index, or since a later one, has no data.
func (f *FSM) LastChange() uint64 {
	f.mu.Lock() // an index is published before noteChanges runs
	defer f.mu.Unlock()
	return max(f.changed, f.db.Floor()) // a replaced state has no history
}

// noteChanges advances LastChange if changes has more than the cluster time and marks of backups.
// f.mu is held.
func (f *FSM) noteChanges(changes []mvcc.Change) {
	for _, c := range changes {
		if !bytes.Equal(c.Key, keys.TimeKey()) && !bytes.Equal(c.Key, keys.BackupsKey()) {
			f.changed = max(f.changed, f.applied)
			return
		}
	}
}

// checkSince returns an error if the history does not reach back to since. The
// stream checks it too, but then the HTTP status has been sent.
func (f *FSM) checkSince(since, index uint64) error {
	switch floor := f.db.Floor(); {
	case since == 0:
	case since > index:
		return &mvcc.FutureIndexError{Newest: index}
	case since < floor:
		return fmt.Errorf("an increment since index %d is no longer possible, take a full backup: %w", since, &mvcc.CompactedError{Oldest: floor})
	}
	return nil
}

// applyBackupMark records the index that the next increments start from: that of the
// newest full backup, or of the newest increment after it. A late mark never lowers it.
// Continuous backups have their own indexes, so they and other backups do not affect each other.
func applyBackupMark(tx *entryTx, m *command.BackupMark) (*command.Result, error) {
	res := resultOf(tx, command.Result_OK)
	if m.Index >= tx.Index() {
		return res, nil // a backup of another cluster or of a state before a restore
	}
	var rec record.Backups
	if _, err := tx.read(keys.BackupsKey(), &rec); err != nil {
		return nil, err
	}
	switch {
	case m.Continuous:
		rec.ChainBase, rec.ChainTip = cmp.Or(m.Since, rec.ChainBase), m.Index
	case !m.Done:
		rec.Begun = max(rec.Begun, m.Index)
	case m.Since == 0 && m.Index > rec.Full:
		rec.Full, rec.Increment = m.Index, 0
	case m.Since > 0 && m.Index > rec.Full:
		rec.Increment = max(rec.Increment, m.Index)
	}
	if m.Done && rec.Begun <= m.Index {
		rec.Begun = 0
	}
	return res, setRecord(tx, keys.BackupsKey(), &rec)
}
