package raftstore

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// This file divides the free space among its users. The log and the engine have the writes, so they
// take what they need, until the limits of disk.go refuse commands. The other users get only the
// space above the minimum:
//
//	a snapshot, a restore   starts only if all of it fits      snapshotKeepFree, fits
//	a backup                ends before it reaches the minimum BackupSpaceCheck
//	the log for followers   is at most as large as that space  spare
//	the history's noise     takes at most half of that space   spareForHistory
//	the garbage of blobs    is small unless the disk is ample  MaxGarbage in package store
//	older snapshots         stay only on a disk that is ample  isAmple
//
// A leader's snapshot takes the place of entries, so like them it may use all but the reserve. The
// node's own snapshot may borrow from the minimum what it will free (snapshotLoan).

// DiskSpace describes the free space of a data directory's disk. It is zero for a node in memory
// and for one without Config.MinFreeSpace, which do not measure it.
type DiskSpace struct {
	// Free is the free space, and Wanted the free space below which the node warns, in bytes.
	Free, Wanted int64
	// SnapshotPostponed is set if the last snapshot that was due did not fit.
	SnapshotPostponed bool
}

// Warning returns what an operator should know about the disk; "" if it has enough free space.
func (s DiskSpace) Warning() string {
	if s.Free >= s.Wanted {
		return ""
	}
	effect := "its next snapshots may not fit"
	if s.SnapshotPostponed {
		effect = "a snapshot does not fit, so the Raft log grows until the disk is full"
	}
	return fmt.Sprintf("the disk has %s free, and this node should have %s for its data; %s: "+
		"enlarge the disk, or delete keys and run `konsul cluster compact`",
		sizeText(s.Free), sizeText(s.Wanted), effect)
}

func sizeText(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }

// DiskSpace returns the latest measurement of the disk. It does not wait for the disk.
func (n *node) DiskSpace() DiskSpace {
	if !n.disk.isMeasured() {
		return DiskSpace{}
	}
	s := n.disk.state()
	return DiskSpace{
		Free:              s.free,
		Wanted:            max(n.disk.wanted()-s.temporary, n.disk.minFree),
		SnapshotPostponed: n.snapshotGate.postponed.Load(),
	}
}

// wanted returns the free space with which the next snapshot still fits. With so little space, that
// snapshot is due when a quarter of the data has been written (needsShortLog). These writes take a
// quarter each in the log, the engine and the history, and the snapshot then takes five quarters:
// twice the data in all. The second minimum leaves time to react if there is little data.
func (d *diskWatch) wanted() int64 { return 2*d.data.Load() + 2*d.minFree }

// ample returns the free space that is wanted and does not limit a history of this size.
func (d *diskWatch) ample(history int64) int64 { return d.wanted() + 2*history }

// isAmple reports whether the disk has ample space.
func (d *diskWatch) isAmple(history int64) bool {
	return !d.isMeasured() || d.state().free >= d.ample(history)
}

// needsShortLog reports whether snapshots must come early, because a longer log would soon cause
// the warning or shorten the history.
func (n *node) needsShortLog() bool {
	margin := n.disk.data.Load() / 4 // for the writes until the snapshot is complete
	return n.disk.isMeasured() && n.disk.state().free < n.disk.ample(n.db.History().CachedReport().Bytes)+margin
}

// spare returns the free bytes above the minimum; no limit if they are not measured.
func (d *diskWatch) spare() int64 {
	switch {
	case d.belowMinimum():
		return 0
	case !d.isMeasured():
		return math.MaxInt64
	}
	return max(d.state().free-d.minFree, 0) // a snapshot may have a loan
}

// spareForHistory is history.Limits.Spare. A snapshot needs its space only until it has replaced
// the previous one, but removed changes are lost. So the history counts that space as free.
func (d *diskWatch) spareForHistory(free int64) int64 {
	return free + d.temp.outstanding(free) - d.minFree
}

// snapshotMargin ends a snapshot this many bytes before the node would refuse writes.
const snapshotMargin = 16 << 20

// snapshotLoan returns how many bytes of the minimum free space a snapshot may use. They count as
// free meanwhile, so writes continue. The loan is at most what the snapshot will free, and leaves
// the engine its headroom. Without it, the log would fill a disk on which a snapshot frees space.
func (n *node) snapshotLoan() int64 {
	d := n.disk
	if !d.isMeasured() || d.belowMinimum() || d.state().free < d.minFree {
		return 0
	}
	// The log keeps its trailing entries, and the rest of the segments at both ends.
	segment := cmp.Or(n.cfg.SegmentSize, startup.DefaultSegmentSize)
	keptLog := snapstore.TrailingBytes(n.fsm.StateBytes()) + 2*int64(segment)
	freedLog := max(filesys.Usage(n.logs.Dir)-keptLog, 0)
	freed := filesys.Usage(datadir.SnapshotDir(d.dir)) + freedLog
	return min(freed, max(d.minFree-n.cfg.Badger.Headroom(), 0))
}

// snapshotKeepFree returns the free space that a snapshot with this loan must leave, so that the
// node still accepts the commands that it accepts now.
func (d *diskWatch) snapshotKeepFree(loan int64) int64 {
	if d.belowMinimum() {
		return resumeAt(d.reserve)
	}
	return d.minFree - loan + snapshotMargin
}

// fits returns ErrDiskFull unless keep bytes stay free after need more bytes are written. what
// names the operation in the error.
func (d *diskWatch) fits(what string, need, keep int64) error {
	if d.dir == "" {
		return nil
	}
	free, ok := datadir.HasSpace(d.dir, need, keep)
	if ok {
		return nil
	}
	return fmt.Errorf("%w: %s has %s free, but %s needs at least %s and must leave %s: "+
		"enlarge the disk, or free space on it",
		ErrDiskFull, d.dir, sizeText(free), what, sizeText(need), sizeText(keep))
}

// releaseDelay is how long a file system may take to report the space of removed files as free.
const releaseDelay = 10 * time.Second

// tempSpace counts the space that a snapshot takes for a limited time. The space is free again when
// the snapshot is discarded, or when it has replaced the previous snapshot and the log.
type tempSpace struct {
	mu         sync.Mutex
	freeBefore int64
	bytes      int64
	ended      time.Time // zero while the snapshot is written
}

func (l *tempSpace) begin(free int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.freeBefore = free
	l.bytes = 0
	l.ended = time.Time{}
}

func (l *tempSpace) add(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes += int64(bytes)
}

func (l *tempSpace) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = time.Now()
}

// outstanding returns the bytes that are not free again yet, given the present free space.
func (l *tempSpace) outstanding(free int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.ended.IsZero():
	case time.Since(l.ended) > releaseDelay:
		l.bytes = 0
	default:
		l.bytes = min(l.bytes, max(l.freeBefore-free, 0))
	}
	return l.bytes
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

// needsReplacedTablesFreed reports whether a scan of the state should not begin, because it would
// keep the tables that a compaction replaces. A compaction that has just brought the disk above the
// minimum still depends on their space.
func (n *node) needsReplacedTablesFreed() bool {
	return n.disk.belowMinimum() || (n.db.Maintaining() && !n.disk.isAmple(0))
}
