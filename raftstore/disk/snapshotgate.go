package disk

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// trialPause is the shortest pause after a failed trial run, which reads the state.
const trialPause = time.Minute

// Snapshots describes the snapshots of a node to its SnapshotGate.
type Snapshots interface {
	// WriteSnapshot writes the present state to w.
	WriteSnapshot(w io.Writer) error
	// FreedBytes returns the space that a new snapshot frees: older ones and most of the log.
	FreedBytes() int64
	// Compacting reports whether the engine rewrites its tables.
	Compacting() bool
}

// SnapshotGate lets this node take a snapshot only if it fits on the disk. It implements
// snapstore.Gate, so it serves one snapshot at a time.
type SnapshotGate struct {
	disk      *Monitor
	snapshots Snapshots

	// fault is the result of Degraded.
	fault     atomic.Pointer[error]
	nextTrial atomic.Pointer[time.Time] // nil = now

	keepFree int64 // the free space that the snapshot in progress must leave
	aborted  error // why Grow has ended it
}

// NewSnapshotGate returns the gate for snapshots on a disk.
func NewSnapshotGate(disk *Monitor, snapshots Snapshots) *SnapshotGate {
	return &SnapshotGate{disk: disk, snapshots: snapshots}
}

// Run implements snapstore.Gate. Errors: ErrDiskFull, ErrNotReady if the disk has another fault,
// and those of take.
func (g *SnapshotGate) Run(take func() error) error {
	err := g.Check()
	if err == nil {
		err = g.track(take)
	}
	postponed := errors.Is(err, datadir.ErrDiskFull)
	before := g.disk.postponed.Swap(postponed)
	if postponed && !before {
		g.disk.log.Warn("snapshots are postponed, and the Raft log grows until one fits", "error", err)
	}
	return err
}

// Degraded returns why the last snapshot has failed, if an operator must remove the cause.
func (g *SnapshotGate) Degraded() error {
	if err := g.fault.Load(); err != nil {
		return *err
	}
	return nil
}

// track calls take, and counts the space of its snapshot as temporary.
func (g *SnapshotGate) track(take func() error) error {
	loan := g.loan()
	g.disk.loan.Store(loan)
	g.keepFree = g.disk.snapshotKeepFree(loan)
	g.aborted = nil
	g.disk.temp.begin(g.disk.state().free)
	err := take()
	g.disk.temp.end()
	switch {
	case err == nil:
		g.fault.Store(nil)
	case ioerr.Fixable(err) && !g.disk.BelowMinimum():
		g.fault.Store(new(fmt.Errorf("the last snapshot has failed: %w; then run `konsul cluster compact`",
			ioerr.Explain(err))))
	}
	if g.aborted != nil {
		return g.aborted // Raft keeps only the text of an error
	}
	return err
}

// loan returns how many bytes of the minimum free space a snapshot may use. They count as free
// meanwhile, so writes continue. The loan is at most what the snapshot will free, and leaves the
// engine its headroom. Without it, the log would fill a disk on which a snapshot frees space.
func (g *SnapshotGate) loan() int64 {
	d := g.disk
	if !d.IsMeasured() || d.BelowMinimum() || d.state().free < d.minFree {
		return 0
	}
	return min(g.snapshots.FreedBytes(), max(d.minFree-d.headroom, 0))
}

// snapshotMargin ends a snapshot this many bytes before the node would refuse writes. It must
// exceed what another writer takes at once, and a new segment of the log takes 32 MiB.
const snapshotMargin = 48 << 20

// snapshotKeepFree returns the free space that a snapshot with this loan must leave, so that the
// node still accepts the commands that it accepts now.
func (d *Monitor) snapshotKeepFree(loan int64) int64 {
	if d.BelowMinimum() {
		return resumeAt(d.reserve)
	}
	return d.minFree - loan + snapshotMargin
}

// Grow implements snapstore.Gate. It ends a snapshot whose space other writers have taken.
func (g *SnapshotGate) Grow(bytes int) error {
	g.disk.Wrote(bytes)
	if g.disk.IsMeasured() && g.disk.state().free < g.keepFree {
		g.aborted = g.doesNotFit(g.keepFree)
		return g.aborted
	}
	g.disk.temp.add(bytes)
	return nil
}

// Check returns an error unless a snapshot fits now. Usually the size of the tables proves that.
// But a snapshot is compressed and has no old versions, so it may be much smaller than the tables.
// On a tight disk, a trial run that discards the data therefore measures it.
func (g *SnapshotGate) Check() error {
	g.disk.Check()
	if err := g.disk.Refusal(); err != nil || !g.disk.IsMeasured() {
		return err
	}
	keepFree := g.disk.snapshotKeepFree(g.loan())
	available := g.disk.state().free - keepFree
	available -= available / 8                              // for the writes during the snapshot
	maxBytes := g.disk.engine.DataBytes() + g.disk.headroom // the headroom covers the memtables
	if maxBytes <= available {
		return nil
	}
	next := g.nextTrial.Load()
	tooEarly := next != nil && time.Now().Before(*next)
	// A reader of the whole state keeps the tables that a compaction has replaced on the disk.
	if tooEarly || g.snapshots.Compacting() {
		return g.doesNotFit(keepFree)
	}
	begin := time.Now()
	err := g.snapshots.WriteSnapshot(&allowance{available})
	if !errors.Is(err, datadir.ErrDiskFull) {
		return err
	}
	pause := sleep.AfterFailure(time.Since(begin), trialPause)
	g.nextTrial.Store(new(time.Now().Add(pause)))
	return g.doesNotFit(keepFree)
}

// AllowTrial lets the next Check measure the snapshot, because an operator may have deleted data.
func (g *SnapshotGate) AllowTrial() { g.nextTrial.Store(nil) }

func (g *SnapshotGate) doesNotFit(keepFree int64) error {
	d := g.disk
	return fmt.Errorf("%w: a snapshot of %s of data does not fit, because %s has %s free and %s must stay free: "+
		"enlarge the disk, or delete keys",
		datadir.ErrDiskFull, sizeText(d.data.Load()), d.dir, sizeText(d.state().free), sizeText(keepFree))
}

// allowance is a writer that accepts a limited number of bytes and discards them.
type allowance struct{ left int64 }

func (a *allowance) Write(b []byte) (int, error) {
	a.left -= int64(len(b))
	if a.left < 0 {
		return 0, datadir.ErrDiskFull
	}
	return len(b), nil
}
