package raftstore

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// The free space is measured every diskInterval, and after each diskBytes of log entries. Time
// alone is not enough: a fast writer could pass both limits between two measurements.
const (
	diskInterval = 200 * time.Millisecond
	diskBytes    = 2 << 20
)

// minFiles is how many more files a data directory's disk must be able to hold: the log's next
// segments, and the tables of a compaction.
const minFiles = 256

// diskWatch measures the free space of the data directory's disk. There are two limits. Below the
// minimum free space the node refuses commands that may add data, so that space remains for
// deletions, for the snapshots and compactions that follow them, and for the leader's entries.
// Below the reserve it accepts no command at all. Both have a hysteresis of a quarter, so that
// nodes near a limit do not pass leadership back and forth.
type diskWatch struct {
	dir              string
	minFree, reserve int64
	log              hclog.Logger
	// engineWaits, if set, returns why the engine cannot write, if it cannot: it may need more
	// space than the reserve, or the disk fails in another way.
	engineWaits func() error

	// checking orders the measurements. unchecked counts the bytes appended since the last one.
	checking  sync.Mutex
	unchecked atomic.Int64

	measured atomic.Pointer[diskState] // nil before the first measurement
}

// diskState is the result of one measurement.
type diskState struct {
	level spaceLevel
	free  int64 // in bytes; 0 if the disk is not measured
	// fault is why the disk accepts no writes, if not for lack of space.
	fault error
}

func newDiskWatch(dir string, minFree, reserve int64, log hclog.Logger) *diskWatch {
	return &diskWatch{dir: dir, minFree: minFree, reserve: min(reserve, minFree), log: log.Named("disk")}
}

// backupStep is more than a backup writes between two checks of the free space.
const backupStep = 32 << 20

// BackupSpaceCheck returns the check of the free space for backup.Dir.SetSpaceCheck. dataDir is the
// node's data directory ("" = none), and minFree its Config.MinFreeSpace. A backup on the same file
// system must leave 1.25 times minFree, because a node that is below the minimum accepts writes
// again only at that level. Errors: ErrDiskFull.
func BackupSpaceCheck(dataDir string, minFree int64) func(dir string) error {
	return func(dir string) error {
		if minFree == 0 || dataDir == "" || !sameDevice(dir, dataDir) {
			return nil
		}
		need := resumeAt(minFree) + backupStep
		if free, ok := datadir.HasSpace(dir, 0, need); !ok {
			return fmt.Errorf("%w: %s has %d bytes left, a backup must leave %d", ErrDiskFull, dir, free, need)
		}
		return nil
	}
}

// CheckBackupSpace is the BackupSpaceCheck of this node.
func (n *node) CheckBackupSpace(dir string) error {
	return BackupSpaceCheck(n.cfg.dir(), n.cfg.MinFreeSpace)(dir)
}

// sameDevice reports whether two paths are on one file system, as far as known.
func sameDevice(a, b string) bool {
	var sa, sb unix.Stat_t
	return unix.Stat(a, &sa) == nil && unix.Stat(b, &sb) == nil && sa.Dev == sb.Dev
}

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

// spare returns the free bytes above the minimum; no limit if they are not measured.
func (d *diskWatch) spare() int64 {
	s := d.state()
	switch {
	case s.level != spaceForAll:
		return 0
	case s.free == 0:
		return math.MaxInt64
	}
	return s.free - d.minFree
}

// refusal returns why this node must not accept any command, or nil.
func (d *diskWatch) refusal() error {
	if d.belowReserve() {
		return d.err()
	}
	return nil
}

// err is ErrDiskFull with the free space and the remedy, or ErrNotReady with another fault of the
// disk.
func (d *diskWatch) err() error {
	s := d.state()
	if s.fault != nil {
		return fmt.Errorf("%w: it cannot write to its data directory: %w", ErrNotReady, s.fault)
	}
	if s.level == noSpace {
		return fmt.Errorf("%w: %d bytes are free, and even deletions need %d: free disk space on this node", ErrDiskFull, s.free, resumeAt(d.reserve))
	}
	return fmt.Errorf("%w: %d bytes are free, and writes need %d: delete keys, or free disk space", ErrDiskFull, s.free, resumeAt(d.minFree))
}

// appended is called after each append to the log.
func (d *diskWatch) appended(bytes int) {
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
	if d.minFree == 0 || d.dir == "" {
		return
	}
	_, free, files, err := filesys.Space(d.dir)
	if err != nil {
		d.log.Warn("cannot measure the free space", "error", err)
		return
	}
	noFiles := files < minFiles
	var why error
	if d.engineWaits != nil {
		why = d.engineWaits()
	}
	before := d.state().level
	now := diskState{level: d.levelOf(free, before), free: free}
	if noFiles || why != nil {
		now.level = noSpace
	}
	cause := "the disk is full"
	if why != nil && !mvcc.IsNoSpace(why) {
		now.fault = why
		cause = "its data directory cannot be written"
	}
	d.measured.Store(&now)
	if now.level == before {
		return
	}
	facts := []any{"dir", d.dir, "free", free, "min_free_space", d.minFree, "reserve", d.reserve, "out_of_inodes", noFiles, "engine_waits", why}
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
