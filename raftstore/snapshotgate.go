package raftstore

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/disk/ioerr"
)

// A trial run reads the state, so one that fails is repeated only after trialPause, or after
// trialShare times its duration if that is longer.
const (
	trialPause = time.Minute
	trialShare = 20
)

// snapshotGate lets this node take a snapshot only if it fits on the disk. It implements
// snapstore.Gate, so it serves one snapshot at a time.
type snapshotGate struct {
	disk *diskWatch
	log  hclog.Logger
	// maxBytes returns an upper bound for the size of a snapshot, and write writes one.
	maxBytes func() int64
	write    func(io.Writer) error
	// compacting reports whether the engine rewrites its tables.
	compacting func() bool
	// loan is node.snapshotLoan.
	loan func() int64

	// postponed is set from a snapshot that does not fit until one that does.
	postponed atomic.Bool
	// fault is the result of Degraded.
	fault     atomic.Pointer[error]
	nextTrial atomic.Pointer[time.Time] // nil = now

	keepFree int64 // the free space that the snapshot in progress must leave
	aborted  error // why Grow has ended it
}

func newSnapshotGate(n *node) *snapshotGate {
	return &snapshotGate{
		disk: n.disk, log: n.disk.log, compacting: n.db.Maintaining, loan: n.snapshotLoan,
		// the headroom covers the memtables
		maxBytes: func() int64 { return n.db.Store().DataBytes() + n.cfg.Badger.Headroom() },
		write: func(w io.Writer) error {
			_, _, err := n.fsm.Backup(n.stopping, w, 0, nil)
			return err
		},
	}
}

// Run implements snapstore.Gate. Errors: ErrDiskFull, ErrNotReady if the disk has another fault,
// and those of take.
func (g *snapshotGate) Run(take func() error) error {
	err := g.check()
	if err == nil {
		err = g.track(take)
	}
	postponed := errors.Is(err, ErrDiskFull)
	before := g.postponed.Swap(postponed)
	if postponed && !before {
		g.log.Warn("snapshots are postponed, and the Raft log grows until one fits", "error", err)
	}
	return err
}

// Degraded returns why the last snapshot has failed, if an operator must remove the cause.
func (g *snapshotGate) Degraded() error {
	if err := g.fault.Load(); err != nil {
		return *err
	}
	return nil
}

// track calls take, and counts the space of its snapshot as temporary.
func (g *snapshotGate) track(take func() error) error {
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
	case ioerr.Fixable(err) && !g.disk.belowMinimum():
		g.fault.Store(new(fmt.Errorf("the last snapshot has failed: %w; then run `konsul cluster compact`",
			ioerr.Explain(err))))
	}
	if g.aborted != nil {
		return g.aborted // Raft keeps only the text of an error
	}
	return err
}

// Grow implements snapstore.Gate. It ends a snapshot whose space other writers have taken.
func (g *snapshotGate) Grow(bytes int) error {
	g.disk.wrote(bytes)
	if g.disk.isMeasured() && g.disk.state().free < g.keepFree {
		g.aborted = g.doesNotFit(g.keepFree)
		return g.aborted
	}
	g.disk.temp.add(bytes)
	return nil
}

// check returns an error unless a snapshot fits now. Usually the size of the tables proves that.
// But a snapshot is compressed and has no old versions, so it may be much smaller than the tables.
// On a tight disk, a trial run that discards the data therefore measures it.
func (g *snapshotGate) check() error {
	g.disk.check()
	if err := g.disk.refusal(); err != nil || !g.disk.isMeasured() {
		return err
	}
	keepFree := g.disk.snapshotKeepFree(g.loan())
	available := g.disk.state().free - keepFree
	available -= available / 8 // for the writes during the snapshot
	if g.maxBytes() <= available {
		return nil
	}
	next := g.nextTrial.Load()
	tooEarly := next != nil && time.Now().Before(*next)
	// A reader of the whole state keeps the tables that a compaction has replaced on the disk.
	if tooEarly || g.compacting() {
		return g.doesNotFit(keepFree)
	}
	begin := time.Now()
	err := g.write(&allowance{available})
	if !errors.Is(err, ErrDiskFull) {
		return err
	}
	pause := max(trialPause, trialShare*time.Since(begin))
	g.nextTrial.Store(new(time.Now().Add(pause)))
	return g.doesNotFit(keepFree)
}

// allowTrial lets the next check measure the snapshot, because an operator may have deleted data.
func (g *snapshotGate) allowTrial() { g.nextTrial.Store(nil) }

func (g *snapshotGate) doesNotFit(keepFree int64) error {
	return fmt.Errorf("%w: a snapshot of %s of data does not fit, because %s has %s free and %s must stay free: "+
		"enlarge the disk, or delete keys",
		ErrDiskFull, sizeText(g.disk.data.Load()), g.disk.dir, sizeText(g.disk.state().free), sizeText(keepFree))
}

// allowance is a writer that accepts a limited number of bytes and discards them.
type allowance struct{ left int64 }

func (a *allowance) Write(b []byte) (int, error) {
	a.left -= int64(len(b))
	if a.left < 0 {
		return 0, ErrDiskFull
	}
	return len(b), nil
}
