package raftstore

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/snapshot"
)

// BackupOptions select the content of a backup.
type BackupOptions = backup.Options

// backupSource implements backup.Node.
type backupSource struct {
	*node
	reader *reader
	writer *writer
}

// Backup streams this node's state to w, in the format of package snapshot. It holds exactly
// the entries up to the index in its header, among them every write that was acknowledged
// before the call (unless o.Stale). Writes continue, and a full backup is throttled in their
// favor. Errors: those of View; mvcc.CompactedError if the history does not reach back
// to Since. These are returned before anything is written to w.
func (b *backupSource) Backup(
	ctx context.Context, w io.Writer, o BackupOptions,
) (snapshot.Header, snapshot.Footer, error) {
	if err := b.beginBackup(ctx, o); err != nil {
		return snapshot.Header{}, snapshot.Footer{}, err
	}
	if o.Since == 0 { // an increment is short, and each pause adds to the writes that can be lost
		w = &pacer{ctx: ctx, w: w, applied: b.db.Published}
	}
	h, footer, err := b.fsm.Backup(ctx, w, o.Since, o.Begin)
	if err == nil && o.Since == 0 && !o.Continuous {
		b.proposeMarker(ctx, &command.BackupMarker{Full: h.Index})
	}
	return h, footer, err
}

// beginBackup checks that a backup is possible, and gives the state a new marker.
func (b *backupSource) beginBackup(ctx context.Context, o BackupOptions) error {
	if err := b.awaitBackupState(ctx, o.Stale); err != nil {
		return err
	}
	if err := b.fsm.CheckSince(o.Since, b.db.Published()); err != nil {
		return err
	}
	if o.Stale { // it must not wait for a leader, so it keeps the marker that the state has
		return nil
	}
	b.proposeMarker(ctx, &command.BackupMarker{Random: rand.Uint32()})
	return b.awaitBackupState(ctx, false) // a follower may not have applied the marker yet
}

// BackupAt implements backup.Node.
func (b *backupSource) BackupAt(ctx context.Context, w io.Writer, h snapshot.Header) error {
	if err := b.reader.Readable(); err != nil {
		return err
	}
	return b.fsm.BackupAt(ctx, &pacer{ctx: ctx, w: w, applied: b.db.Published}, h)
}

// Hold implements backup.Node.
func (b *backupSource) Hold() (release func(), err error) {
	view, err := b.db.View()
	if err != nil {
		return nil, err
	}
	return view.Close, nil
}

// BackupPosition implements backup.Node. Errors: those of View.
func (b *backupSource) BackupPosition(ctx context.Context, stale bool) (backup.Position, error) {
	if err := b.awaitBackupState(ctx, stale); err != nil {
		return backup.Position{}, err
	}
	changed := b.fsm.LastChange()
	view, err := b.db.View()
	if err != nil {
		return backup.Position{}, err
	}
	defer view.Close()
	backups, err := view.Backups()
	if err != nil {
		return backup.Position{}, err
	}
	return backup.Position{
		Cluster: b.fsm.ClusterID(), Timeline: backups.Timeline, Marker: snapshot.Marker(backups.Marker),
		Changed: changed, Oldest: b.db.OldestSince(), Dropped: b.db.History().LastDrop(), Index: view.Index(),
	}, nil
}

// awaitBackupState returns when this node has a state that may be saved. Unless stale is set, the
// state has every write that was acknowledged before the call.
func (b *backupSource) awaitBackupState(ctx context.Context, stale bool) error {
	if err := b.usable(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, b.cfg.RequestTimeout)
	defer cancel()
	if !stale {
		if err := b.reader.catchUp(ctx, ReadOptions{}); err != nil {
			return err
		}
	}
	if err := b.reader.Readable(); err != nil {
		return err
	}
	return b.recordClusterID(ctx)
}

// recordClusterID makes sure that the state has the id of the cluster, which every backup must
// name. The first leader records the id soon after its election, but a backup can come sooner.
func (b *backupSource) recordClusterID(ctx context.Context) error {
	if b.fsm.ClusterID() != "" {
		return nil
	}
	_, err := b.writer.Apply(ctx, Own("new cluster", &command.ClusterInit{ClusterId: b.ClusterID()}))
	if err != nil {
		return fmt.Errorf("%w: the new cluster has not recorded its id yet (%s); try again", ErrNotReady, err.Error())
	}
	return b.reader.catchUp(ctx, ReadOptions{})
}

// BackupMarkerAt implements backup.Node.
func (b *backupSource) BackupMarkerAt(index uint64) (snapshot.Marker, error) {
	marker, _, err := b.fsm.MarkerAt(index)
	return marker, err
}

// BeginTimeline implements backup.Node. Errors: those of Apply.
func (b *backupSource) BeginTimeline(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.RequestTimeout)
	defer cancel()
	marker := &command.BackupMarker{Random: rand.Uint32(), Timeline: max(rand.Uint32(), 1)}
	_, err := b.writer.Apply(ctx, Own("backup", marker))
	if err != nil {
		return err
	}
	return b.reader.catchUp(ctx, ReadOptions{})
}

// RefuseForwardedWrites implements backup.Node. The followers get ErrShuttingDown, and wait for
// another leader.
func (b *backupSource) RefuseForwardedWrites(ctx context.Context) error {
	b.writer.refusesForwarded.Store(true)
	for b.writer.responding.Load() > 0 {
		if err := sleep.For(ctx, 5*time.Millisecond); err != nil {
			return fmt.Errorf("waiting for the writes that other nodes have forwarded: %w", err)
		}
	}
	return nil
}

// markerTimeout bounds the wait for a leader that accepts the marker.
const markerTimeout = 2 * time.Second

// proposeMarker records the beginning or the end of a backup in the log. If it fails the backup is
// still good, but it has the previous marker.
func (b *backupSource) proposeMarker(ctx context.Context, m *command.BackupMarker) {
	if _, _, known := b.Leader(); !known {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	if _, err := b.writer.Apply(ctx, Own("backup", m)); err != nil {
		b.log.Warn("cannot record a backup in the log; the backup itself is not affected", "error", err)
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
