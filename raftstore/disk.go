package raftstore

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// The free space is measured every diskInterval, and after each diskBytes of log entries and
// snapshots. Time alone is not enough: a fast writer could pass both limits between two
// measurements.
const (
	diskInterval = 200 * time.Millisecond
	diskBytes    = 2 << 20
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

var errCompacting = fmt.Errorf("%w: it cannot hold the tables twice, "+
	"so writes of keys must wait for the end of a compaction: repeat the request, and enlarge the disk", ErrDiskFull)

// diskWatch measures the free space of the data directory's disk. There are two limits. Below the
// minimum free space the node refuses commands that may add data, so that space remains for
// deletions, for the snapshots and compactions that follow them, and for the leader's entries.
// Below the reserve it accepts no command at all. Both have a hysteresis of a quarter, so that
// nodes near a limit do not pass leadership back and forth. diskbudget.go divides the space above
// the minimum.
type diskWatch struct {
	dir              string
	minFree, reserve int64
	log              hclog.Logger
	// engineWaits, if set, returns why the engine cannot write, if it cannot: it may need more
	// space than the reserve, or the disk fails in another way.
	engineWaits func() error
	// writesLeft is store.Store.WritesLeft.
	writesLeft func() int64

	// checking orders the measurements. unchecked counts the bytes written since the last one.
	checking  sync.Mutex
	unchecked atomic.Int64

	measured atomic.Pointer[diskState] // nil before the first measurement
	data     atomic.Int64              // the engine's DataBytes of a moment ago
	temp     tempSpace
	loan     atomic.Int64 // the snapshotLoan of the snapshot that temp counts
}

// diskState is the result of one measurement.
type diskState struct {
	level spaceLevel
	free  int64 // in bytes; 0 if the disk is not measured
	// temporary is the space that a snapshot has taken and will free again, in bytes.
	temporary int64
	// inDebt is set while the disk is below the minimum, if a snapshot's loan may be the cause.
	inDebt bool
	// fault is why the disk refuses commands, if the free bytes do not explain it.
	fault error
}

func newDiskWatch(dir string, minFree, reserve int64, log hclog.Logger) *diskWatch {
	return &diskWatch{
		dir: dir, minFree: minFree, reserve: min(reserve, minFree), log: log.Named("disk"),
		writesLeft: func() int64 { return math.MaxInt64 },
	}
}

// isMeasured reports whether the node has a disk and a minimum free space.
func (d *diskWatch) isMeasured() bool { return d.dir != "" && d.minFree > 0 }

// state returns the latest measurement.
func (d *diskWatch) state() diskState {
	if s := d.measured.Load(); s != nil {
		return *s
	}
	return diskState{level: spaceForAll}
}

// belowMinimum reports whether this node must not accept more data.
func (d *diskWatch) belowMinimum() bool { return d.state().level != spaceForAll }

// belowReserve reports whether this node must not accept any command.
func (d *diskWatch) belowReserve() bool { return d.state().level == noSpace }

// refusal returns why this node must not accept any command, or nil.
func (d *diskWatch) refusal() error {
	if d.belowReserve() {
		return d.err()
	}
	return nil
}

// admitDuringCompaction returns ErrDiskFull for an entry that would use the writes that are left
// for more urgent ones. It asks the engine, because a fast writer uses them between two
// measurements.
func (d *diskWatch) admitDuringCompaction(entry []byte) error {
	left := d.writesLeft()
	if left >= leftForDeletions {
		return nil
	}
	e, err := command.Decode(entry)
	if err != nil {
		return err
	}
	changesKeys := e.Type == command.Type_TYPE_TXN || e.Type == command.Type_TYPE_BULK
	if command.Grows(entry) || (changesKeys && left < leftForRenewals) {
		return errCompacting
	}
	return nil
}

// err is ErrDiskFull with the free space and the remedy, or ErrNotReady with another fault of the
// disk.
func (d *diskWatch) err() error {
	s := d.state()
	if s.fault != nil {
		return s.fault
	}
	if s.level == noSpace {
		return fmt.Errorf("%w: %d bytes are free, and even deletions need %d: free disk space on this node",
			ErrDiskFull, s.free, resumeAt(d.reserve))
	}
	return fmt.Errorf("%w: %d bytes are free, and writes need %d: delete keys, or free disk space",
		ErrDiskFull, s.free, resumeAt(d.minFree))
}

// wrote counts bytes of the log or of a snapshot.
func (d *diskWatch) wrote(bytes int) {
	unchecked := d.unchecked.Add(int64(bytes))
	if unchecked >= diskBytes {
		d.check()
	}
}

// check measures once.
func (d *diskWatch) check() {
	d.checking.Lock()
	defer d.checking.Unlock()
	d.unchecked.Store(0)
	if !d.isMeasured() {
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
		now.level = noSpace
	} else if now.level == spaceForAll && d.writesLeft() < leftForDeletions {
		now.level = spaceForDeletions
		now.fault = errCompacting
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
	if before == spaceForAll {
		d.log.Error("this node accepts no new data: "+cause, facts...)
	}
	switch now.level {
	case noSpace:
		d.log.Error("this node accepts no commands, not even deletions: "+cause, facts...)
	case spaceForAll:
		d.log.Info("disk has space again: this node accepts writes", facts...)
	}
}

// nextState returns the state of a disk that now has free bytes and no fault.
func (d *diskWatch) nextState(free int64) diskState {
	last := d.state()
	now := diskState{level: d.levelOf(free, last.level), free: free, temporary: d.temp.outstanding(free)}
	if now.level != spaceForDeletions {
		return now
	}
	if last.level == spaceForAll {
		borrowed := min(now.temporary, d.loan.Load())
		now.level = d.levelOf(free+borrowed, last.level)
	}
	// A loan that returns late leaves the disk as it was, which may be below resumeAt for good.
	if last.inDebt && free >= d.minFree {
		now.level = spaceForAll
		return now
	}
	starting := d.measured.Load() == nil // the last run may have ended with a loan
	now.inDebt = last.inDebt || starting || now.level == spaceForAll
	return now
}

// findFault returns the diskState.fault of a disk with some free inodes.
func (d *diskWatch) findFault(inodes int64) error {
	if inodes < minFiles {
		return fmt.Errorf("%w: the file system of %s has %d free inodes, and this node needs %d: "+
			"remove files of other programs",
			ErrDiskFull, d.dir, inodes, minFiles)
	}
	if d.engineWaits == nil {
		return nil
	}
	err := d.engineWaits()
	switch {
	case err == nil:
		return nil
	case store.IsNoSpace(err):
		return fmt.Errorf("%w: %w: free disk space on this node", ErrDiskFull, err)
	}
	return fmt.Errorf("%w: it cannot write to its data directory: %w", ErrNotReady, err)
}

// levelOf returns the level of a disk with free bytes, given its previous level.
func (d *diskWatch) levelOf(free int64, before spaceLevel) spaceLevel {
	switch {
	case free < d.reserve, before == noSpace && free < resumeAt(d.reserve):
		return noSpace
	case free < d.minFree, before != spaceForAll && free < resumeAt(d.minFree):
		return spaceForDeletions
	}
	return spaceForAll
}

// resumeAt returns the free space that a disk needs after it has fallen below limit.
func resumeAt(limit int64) int64 { return limit + limit/4 }
