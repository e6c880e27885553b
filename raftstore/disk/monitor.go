// Package disk accounts for the disk of a data directory. Monitor measures the free space and
// divides it among its users, Latency says whether the disk is slow, and Reports compares the disks
// of the voters. See "Free space" in raftstore/internal/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package disk

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// The free space is measured every CheckInterval, and after each checkBytes of log entries and
// snapshots. Time alone is not enough: a fast writer could pass both limits between two
// measurements.
const (
	CheckInterval = 200 * time.Millisecond
	checkBytes    = 2 << 20
)

// minFiles is how many more files a data directory's disk must be able to hold: the log's next
// segments, and the tables of a compaction.
const minFiles = 256

// During a compaction on a tight disk, the engine accepts only a few more MiB. New data must leave
// leftForDeletions bytes of them, and deletions must leave leftForRenewals: a refused deletion can
// be repeated, but a session without renewals ends.
const (
	leftForDeletions = 4 << 20
	leftForRenewals  = 3 << 20
)

// ErrCompacting refuses a write until a compaction has ended. It wraps ErrDiskFull.
var ErrCompacting = fmt.Errorf("%w: it cannot hold the tables twice, "+
	"so writes of keys must wait for the end of a compaction: repeat the request, and enlarge the disk",
	datadir.ErrDiskFull)

// Level says which commands a member's disk has space for. The numbers are part of the
// protocol.
type Level byte

// The levels, from best to worst.
const (
	SpaceForAll Level = iota
	SpaceForDeletions
	NoSpace
	SpaceUnknown // it does not respond
)

// String implements fmt.Stringer, for the log.
func (l Level) String() string {
	return [...]string{"for all", "for deletions", "none", "unknown"}[l]
}

// Storage is the storage engine on the disk. *store.Store implements it.
type Storage interface {
	// Waits returns why the engine cannot write, if it cannot: it may need more space than the
	// reserve, or the disk fails in another way.
	Waits() error
	// WritesLeft returns the bytes that the engine accepts until the end of a compaction.
	WritesLeft() int64
	// DataBytes returns the size of its tables and blobs.
	DataBytes() int64
}

// Limits are amounts of free space, in bytes.
type Limits struct {
	// Minimum and Reserve are the two limits of a Monitor. With Minimum 0, it measures nothing.
	Minimum, Reserve int64
	// Headroom is the part of the minimum that the engine may need at any time.
	Headroom int64
}

// Monitor measures the free space of the data directory's disk. There are two limits. Below the
// minimum free space the node refuses commands that may add data, so that space remains for
// deletions, for the snapshots and compactions that follow them, and for the leader's entries.
// Below the reserve it accepts no command at all. Both have a hysteresis of a quarter, so that
// nodes near a limit do not pass leadership back and forth. budget.go divides the space above
// the minimum.
type Monitor struct {
	dir                        string // "" = none
	minFree, reserve, headroom int64
	log                        hclog.Logger
	engine                     Storage

	// checking orders the measurements. unchecked counts the bytes written since the last one.
	checking  sync.Mutex
	unchecked atomic.Int64

	measured atomic.Pointer[state] // nil before the first measurement
	data     atomic.Int64          // the engine's DataBytes of a moment ago
	temp     tempSpace
	loan     atomic.Int64 // the loan of the snapshot that temp counts
	// postponed is set from a snapshot that does not fit until one that does.
	postponed atomic.Bool
}

// state is the result of one measurement.
type state struct {
	level Level
	free  int64 // in bytes; 0 if the disk is not measured
	// temporary is the space that a snapshot has taken and will free again, in bytes.
	temporary int64
	// inDebt is set while the disk is below the minimum, if a snapshot's loan may be the cause.
	inDebt bool
	// fault is why the disk refuses commands, if the free bytes do not explain it.
	fault error
}

// NewMonitor returns the monitor of a data directory; "" = none. It accepts all commands until
// Attach, so that the engine can use it while it opens.
func NewMonitor(dir string, l Limits, log hclog.Logger) *Monitor {
	return &Monitor{dir: dir, minFree: l.Minimum, reserve: min(l.Reserve, l.Minimum), headroom: l.Headroom, log: log}
}

// Attach makes the first measurement, when the engine is open.
func (d *Monitor) Attach(engine Storage) {
	d.engine = engine
	d.MeasureData()
	d.Check()
}

// MeasureData updates the size of the data, from which the wanted free space follows.
func (d *Monitor) MeasureData() { d.data.Store(d.engine.DataBytes()) }

// IsMeasured reports whether the node has a disk and a minimum free space.
func (d *Monitor) IsMeasured() bool { return d.dir != "" && d.minFree > 0 }

// state returns the latest measurement.
func (d *Monitor) state() state {
	if s := d.measured.Load(); s != nil {
		return *s
	}
	return state{level: SpaceForAll}
}

// Level returns the commands that the disk has space for.
func (d *Monitor) Level() Level { return d.state().level }

// Compacting reports whether the disk refuses new data only until the end of a compaction.
func (d *Monitor) Compacting() bool { return errors.Is(d.state().fault, ErrCompacting) }

// Assume replaces the latest measurement, for tests of a node that does not measure. fault is nil
// or ErrCompacting.
func (d *Monitor) Assume(level Level, fault error) {
	d.measured.Store(&state{level: level, fault: fault})
}

// BelowMinimum reports whether this node must not accept more data.
func (d *Monitor) BelowMinimum() bool { return d.Level() != SpaceForAll }

// BelowReserve reports whether this node must not accept any command.
func (d *Monitor) BelowReserve() bool { return d.Level() == NoSpace }

// Refusal returns why this node must not accept any command, or nil.
func (d *Monitor) Refusal() error {
	if d.BelowReserve() {
		return d.err()
	}
	return nil
}

// CheckFreeSpace returns why this node must not accept more data, or nil. Errors: ErrDiskFull, and
// ErrNotReady if the disk has another fault.
func (d *Monitor) CheckFreeSpace() error {
	if d.BelowMinimum() {
		return d.err()
	}
	return nil
}

// Admit returns an error if the disk has no space for the command in a log entry.
func (d *Monitor) Admit(entry []byte) error {
	if err := d.admitDuringCompaction(entry); err != nil {
		return err
	}
	if d.BelowReserve() || (d.BelowMinimum() && command.Grows(entry)) {
		return d.err()
	}
	return nil
}

// admitDuringCompaction returns ErrDiskFull for an entry that would use the writes that are left
// for more urgent ones. It asks the engine, because a fast writer uses them between two
// measurements.
func (d *Monitor) admitDuringCompaction(entry []byte) error {
	left := d.engine.WritesLeft()
	if left >= leftForDeletions {
		return nil
	}
	e, err := command.Decode(entry)
	if err != nil {
		return err
	}
	changesKeys := e.Type == command.Type_TYPE_TXN || e.Type == command.Type_TYPE_BULK
	if command.Grows(entry) || (changesKeys && left < leftForRenewals) {
		return ErrCompacting
	}
	return nil
}

// err is ErrDiskFull with the free space and the remedy, or ErrNotReady with another fault of the
// disk.
func (d *Monitor) err() error {
	s := d.state()
	if s.fault != nil {
		return s.fault
	}
	if s.level == NoSpace {
		return fmt.Errorf("%w: %d bytes are free, and even deletions need %d: free disk space on this node",
			datadir.ErrDiskFull, s.free, resumeAt(d.reserve))
	}
	return fmt.Errorf("%w: %d bytes are free, and writes need %d: delete keys, or free disk space",
		datadir.ErrDiskFull, s.free, resumeAt(d.minFree))
}

// Wrote counts bytes of the log or of a snapshot.
func (d *Monitor) Wrote(bytes int) {
	unchecked := d.unchecked.Add(int64(bytes))
	if unchecked >= checkBytes {
		d.Check()
	}
}

// Check measures the free space once.
func (d *Monitor) Check() {
	d.checking.Lock()
	defer d.checking.Unlock()
	d.unchecked.Store(0)
	if !d.IsMeasured() {
		return
	}
	_, free, files, err := filesys.Space(d.dir)
	if err != nil {
		d.log.Warn("cannot measure the free space", "error", err)
		return
	}
	before := d.state().level
	now := d.nextState(free)
	now.fault = d.findFault(files)
	if now.fault != nil {
		now.level = NoSpace
	} else if now.level == SpaceForAll && d.engine.WritesLeft() < leftForDeletions {
		now.level = SpaceForDeletions
		now.fault = ErrCompacting
	}
	d.measured.Store(&now)
	if now.level == before {
		return
	}
	facts := []any{"dir", d.dir, "free", free, "min_free_space", d.minFree, "reserve", d.reserve}
	cause := "the disk is full"
	if now.fault != nil {
		cause = now.fault.Error()
	}
	if before == SpaceForAll {
		d.log.Error("this node accepts no new data: "+cause, facts...)
	}
	switch now.level {
	case NoSpace:
		d.log.Error("this node accepts no commands, not even deletions: "+cause, facts...)
	case SpaceForAll:
		d.log.Info("disk has space again: this node accepts writes", facts...)
	}
}

// nextState returns the state of a disk that now has free bytes and no fault.
func (d *Monitor) nextState(free int64) state {
	last := d.state()
	now := state{level: d.levelOf(free, last.level), free: free, temporary: d.temp.outstanding(free)}
	if now.level != SpaceForDeletions {
		return now
	}
	if last.level == SpaceForAll {
		borrowed := min(now.temporary, d.loan.Load())
		now.level = d.levelOf(free+borrowed, last.level)
	}
	// A loan that returns late leaves the disk as it was, which may be below resumeAt for good.
	if last.inDebt && free >= d.minFree {
		now.level = SpaceForAll
		return now
	}
	starting := d.measured.Load() == nil // the last run may have ended with a loan
	now.inDebt = last.inDebt || starting || now.level == SpaceForAll
	return now
}

// findFault returns the state.fault of a disk with some free inodes.
func (d *Monitor) findFault(inodes int64) error {
	if inodes < minFiles {
		return fmt.Errorf("%w: the file system of %s has %d free inodes, and this node needs %d: "+
			"remove files of other programs",
			datadir.ErrDiskFull, d.dir, inodes, minFiles)
	}
	err := d.engine.Waits()
	switch {
	case err == nil:
		return nil
	case store.IsNoSpace(err):
		return fmt.Errorf("%w: %w: free disk space on this node", datadir.ErrDiskFull, err)
	}
	return fmt.Errorf("%w: it cannot write to its data directory: %w", status.ErrNotReady, err)
}

// levelOf returns the level of a disk with free bytes, given its previous level.
func (d *Monitor) levelOf(free int64, before Level) Level {
	switch {
	case free < d.reserve, before == NoSpace && free < resumeAt(d.reserve):
		return NoSpace
	case free < d.minFree, before != SpaceForAll && free < resumeAt(d.minFree):
		return SpaceForDeletions
	}
	return SpaceForAll
}

// resumeAt returns the free space that a disk needs after it has fallen below limit.
func resumeAt(limit int64) int64 { return limit + limit/4 }
