package fsm

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Snapshot pins the state as of the last applied index and returns at once. Writes continue while
// the snapshot is streamed.
//
// Do not persist a snapshot while the log is replayed onto an engine that is ahead of it. The
// engine could then drop versions that the rest of the replay reads.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock() // the counts belong to this index
	defer f.mu.Unlock()
	index := f.db.Published()
	id, err := f.clusterIDAt(index)
	if err != nil {
		return nil, err
	}
	view, err := f.db.Snapshot(index)
	if err != nil {
		return nil, fmt.Errorf("pinning index %d: %w", index, err)
	}
	// After a crash the engine may be ahead of the point from which the log is replayed, and the
	// counts belong to the replay. A restore refuses a backup whose header has wrong counts.
	if f.applied < f.startIndex {
		view.Recount()
	}
	counts := f.db.Counts()
	return &pinned{fsm: f, view: view, header: snapshot.Header{
		ClusterID: id,
		Index:     index,
		CreatedAt: time.Now().UnixNano(), //nolint:forbidigo // a date
		Keys:      counts.Keys,
		Services:  counts.Services,
		Format:    f.Format(),
	}}, nil
}

func (f *FSM) clusterIDAt(index uint64) (string, error) {
	view, err := f.db.RecentViewAt(index)
	if err != nil {
		return "", fmt.Errorf("viewing index %d: %w", index, err)
	}
	defer view.Close()
	return clusterID(view)
}

// pinned is a snapshot between Snapshot and Release.
type pinned struct {
	fsm    *FSM
	view   *mvcc.SnapshotView
	header snapshot.Header
}

// Persist streams the pinned state into sink. Raft truncates its log once
// sink.Close has returned, and then only the engine and this snapshot have the
// effect of these entries. So Persist makes the engine durable up to the index before it closes the
// sink.
func (p *pinned) Persist(sink raft.SnapshotSink) error {
	start := time.Now()
	size, err := p.write(sink)
	if err != nil {
		if cerr := sink.Cancel(); cerr != nil {
			p.fsm.log.Warn("cancelling snapshot", "index", p.header.Index, "error", cerr)
		}
		return fmt.Errorf("writing snapshot at %d: %w", p.header.Index, err)
	}
	failpoint.Hit("snapshot.after-durable")
	if err := sink.Close(); err != nil {
		return fmt.Errorf("closing snapshot at %d: %w", p.header.Index, err)
	}
	failpoint.Hit("snapshot.after-close")
	p.fsm.SetSnapshotIndex(p.header.Index, time.Unix(0, p.header.CreatedAt))
	p.fsm.metrics.snapshotted(size, time.Since(start))
	return nil
}

// write does everything before the snapshot is finalised.
func (p *pinned) write(sink io.Writer) (size int64, err error) {
	failpoint.Hit("snapshot.before-persist")
	w := &countingWriter{w: sink}
	footer, err := p.view.WriteTo(p.fsm.ctx, w, p.header)
	if err != nil {
		return 0, fmt.Errorf("streaming: %w", err)
	}
	p.fsm.stateBytes.Store(int64(footer.Bytes))
	failpoint.Hit("snapshot.after-stream")
	if err := p.fsm.ctx.Err(); err != nil {
		return 0, fmt.Errorf("shutting down: %w", err)
	}
	if err := p.fsm.db.MakeDurable(p.fsm.ctx, p.header.Index); err != nil {
		return 0, fmt.Errorf("making the engine durable: %w", err)
	}
	return w.n, nil
}

// WriteRecovered writes a snapshot of the state after a recovery to w. The event's index must be
// above that of every entry (mvcc.Continued). It does not make the engine durable, so the next
// start restores the snapshot.
func (f *FSM) WriteRecovered(ctx context.Context, w io.Writer, event *record.LogEvent) error {
	var backup sync.WaitGroup
	defer backup.Wait()
	in, out := io.Pipe()
	defer in.Close() // ends the backup after an error
	backup.Go(func() {
		_, _, err := f.Backup(ctx, out, 0, nil)
		out.CloseWithError(err)
	})
	state, err := snapshot.NewReader(in)
	if err != nil {
		return err
	}
	_, err = snapshot.Copy(w, mvcc.Continued(mvcc.WithLogEvent(state, event), event.Index))
	return err
}

// Release unpins the version. Raft calls it in any case.
func (p *pinned) Release() { p.view.Close() }

// countingWriter counts bytes, and returns io.ErrShortWrite for a short write
// without an error, so that a faulty writer cannot truncate a snapshot.
type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	if err == nil && n < len(b) {
		err = io.ErrShortWrite
	}
	return n, err
}

// StateBytes estimates the uncompressed size of the live keys and values. The engine's size
// includes garbage, so this is the size that the last snapshot has counted, unless the engine is
// smaller by now. Until the first snapshot after a start or a restore, it is the engine's size at
// that time.
func (f *FSM) StateBytes() int64 { return min(f.stateBytes.Load(), f.db.Store().DataBytes()) }

// SnapshotIndex is the newest durable snapshot's index, 0 if none is known.
func (f *FSM) SnapshotIndex() uint64 { return f.snapshotIndex.Load() }

// SetSnapshotIndex records the index of a durable snapshot. Persist calls it,
// and the owner of the snapshot store does at the start. The engine may then
// drop old versions up to that index. at is when the snapshot was made, for
// the metrics; zero = unknown.
func (f *FSM) SetSnapshotIndex(index uint64, at time.Time) {
	for {
		have := f.snapshotIndex.Load()
		if index < have {
			return
		}
		if f.snapshotIndex.CompareAndSwap(have, index) {
			break
		}
	}
	if !at.IsZero() {
		f.snapshotTime.Store(at.UnixNano()) //nolint:forbidigo // a date
	}
	f.db.AdvanceWatermark(index)
}
