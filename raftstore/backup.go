package raftstore

import (
	"context"
	"io"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/snapshot"
)

// BackupOptions select the content of a backup.
type BackupOptions struct {
	// Since, if not 0, makes an increment: the changes after that index.
	Since uint64
	// Stale takes this node's state, without asking a leader. Use it when there is no leader.
	Stale bool
	// Continuous marks a backup of a chain in which each increment starts from the last one saved.
	// Members keep the history since the end of that chain, and not since its full backup.
	Continuous bool
	// Begin, if not nil, is called with the header before anything is written.
	Begin func(snapshot.Header)
}

// Backup streams this node's state to w, in the format of package snapshot. It holds exactly
// the entries up to the index in its header, among them every write that was acknowledged
// before the call (unless o.Stale). Writes continue, and a full backup is throttled in their
// favor. Errors: those of View; mvcc.CompactedError if the history does not reach back
// to Since. These are returned before anything is written to w.
func (s *Store) Backup(ctx context.Context, w io.Writer, o BackupOptions) (snapshot.Header, snapshot.Footer, error) {
	if err := s.usable(); err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	if !o.Stale {
		if _, err := s.BackupPosition(ctx); err != nil {
			return snapshot.Header{}, snapshot.Footer{}, err
		}
	}
	if err := s.Readable(); err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	if o.Since == 0 { // an increment is short, and each pause adds to the writes that can be lost
		w = &pacer{ctx: ctx, w: w, applied: s.db.Published}
	}
	h, footer, err := s.fsm.Backup(ctx, w, o.Since, func(h snapshot.Header) {
		s.markBackup(ctx, &command.BackupMark{Index: h.Index, Since: h.Since, Continuous: o.Continuous})
		if o.Begin != nil {
			o.Begin(h)
		}
	})
	if err == nil && !o.Continuous {
		s.markBackup(ctx, &command.BackupMark{Index: h.Index, Since: h.Since, Done: true})
	}
	return h, footer, err
}

// BackupPosition waits until this node has every write that was acknowledged before the call, and
// returns the indexes that decide whether an increment is needed and possible. Errors: those of
// View.
func (s *Store) BackupPosition(ctx context.Context) (backup.Position, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	if err := s.catchUp(ctx, nil); err != nil {
		return backup.Position{}, err
	}
	marks, err := s.db.Backups()
	if err != nil {
		return backup.Position{}, err
	}
	return backup.Position{
		Changed: s.fsm.LastChange(), Oldest: s.db.Floor(), Index: s.db.Published(),
		Marked: []uint64{marks.ChainBase, marks.ChainTip, marks.Full},
	}, nil
}

// markTime bounds the wait for a leader that accepts the mark.
const markTime = 2 * time.Second

// markBackup makes every member keep the history since a backup. If it fails the backup is
// still good, but the next increment may have to be a full one.
func (s *Store) markBackup(ctx context.Context, m *command.BackupMark) {
	if _, _, known := s.Leader(); !known {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, markTime)
	defer cancel()
	if _, err := s.Apply(ctx, command.Type_TYPE_BACKUP_MARK, m, ""); err != nil {
		s.log.Warn("the history may not be kept for increments since this backup", "index", m.Index, "error", err)
	}
}

// While there are writes, a backup is throttled: each piece of work is followed by a pause of
// restShare of its duration, at most maxRest.
const (
	restShare = 0.1
	maxRest   = 100 * time.Millisecond
)

// pacer throttles a stream while there are writes. The stream reads on one goroutine, and
// compresses, hashes and writes on another, which would occupy a machine with two cores.
type pacer struct {
	ctx     context.Context
	w       io.Writer
	applied func() uint64
	seen    uint64
	since   time.Time // when the work on the current piece began
}

func (p *pacer) Write(b []byte) (int, error) {
	n, err := p.w.Write(b)
	if err != nil {
		return n, err
	}
	now := time.Now()
	if applied := p.applied(); applied != p.seen && !p.since.IsZero() {
		rest := min(time.Duration(float64(now.Sub(p.since))*restShare), maxRest)
		if err := sleep.For(p.ctx, rest); err != nil {
			return n, err
		}
		p.seen = p.applied()
		now = time.Now()
	}
	p.since = now
	return n, nil
}
