package disk

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/raftstore/datadir"
)

// This file divides the free space among its users. The log and the engine have the writes, so they
// take what they need, until the limits of monitor.go refuse commands. The other users get only the
// space above the minimum:
//
//	a snapshot, a restore   starts only if all of it fits      SnapshotGate, FitsAboveMinimum
//	a backup                ends before it reaches the minimum BackupCheck
//	the log for followers   is at most as large as that space  Spare
//	the history's noise     takes at most half of that space   SpareForHistory
//	the garbage of blobs    is small unless the disk is ample  MaxGarbage in package store
//	older snapshots         stay only on a disk that is ample  IsAmple
//
// A leader's snapshot takes the place of entries, so like them it may use all but the reserve. The
// node's own snapshot may borrow from the minimum what it will free (SnapshotGate.loan).

// Space describes the free space of a data directory's disk. It is zero for a node in memory
// and for one without a minimum free space, which do not measure it.
type Space struct {
	// Free is the free space, and Wanted the free space below which the node warns, in bytes.
	Free, Wanted int64
	// SnapshotPostponed is set if the last snapshot that was due did not fit.
	SnapshotPostponed bool
}

// Warning returns what an operator should know about the disk; "" if it has enough free space.
func (s Space) Warning() string {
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

// Space returns the latest measurement. It does not wait for the disk.
func (d *Monitor) Space() Space {
	if !d.IsMeasured() {
		return Space{}
	}
	s := d.state()
	return Space{Free: s.free, Wanted: max(d.wanted()-s.temporary, d.minFree), SnapshotPostponed: d.postponed.Load()}
}

// wanted returns the free space with which the next snapshot still fits. With so little space, that
// snapshot is due when a quarter of the data has been written (NeedsShortLog). These writes take a
// quarter each in the log, the engine and the history, and the snapshot then takes five quarters:
// twice the data in all. The second minimum leaves time to react if there is little data.
func (d *Monitor) wanted() int64 { return 2*d.data.Load() + 2*d.minFree }

// ample returns the free space that is wanted and does not limit a history of this size.
func (d *Monitor) ample(history int64) int64 { return d.wanted() + 2*history }

// IsAmple reports whether the disk has ample space beside a history of this size.
func (d *Monitor) IsAmple(history int64) bool {
	return !d.IsMeasured() || d.state().free >= d.ample(history)
}

// NeedsShortLog reports whether snapshots must come early, because a longer log would soon cause
// the warning or shorten a history of this size.
func (d *Monitor) NeedsShortLog(history int64) bool {
	margin := d.data.Load() / 4 // for the writes until the snapshot is complete
	return d.IsMeasured() && d.state().free < d.ample(history)+margin
}

// Spare returns the free bytes above the minimum; no limit if they are not measured.
func (d *Monitor) Spare() int64 {
	switch {
	case d.BelowMinimum():
		return 0
	case !d.IsMeasured():
		return math.MaxInt64
	}
	return max(d.state().free-d.minFree, 0) // a snapshot may have a loan
}

// SpareForHistory is history.Limits.Spare. A snapshot needs its space only until it has replaced
// the previous one, but removed changes are lost. So the history counts that space as free.
func (d *Monitor) SpareForHistory(free int64) int64 {
	return free + d.temp.outstanding(free) - d.minFree
}

// FitsAboveMinimum returns ErrDiskFull unless the minimum stays free after need more bytes are
// written. what names the operation in the error.
func (d *Monitor) FitsAboveMinimum(what string, need int64) error {
	return d.fits(what, need, d.minFree)
}

// FitsAboveReserve is FitsAboveMinimum for data that may use all but the reserve.
func (d *Monitor) FitsAboveReserve(what string, need int64) error {
	return d.fits(what, need, d.reserve)
}

// AboveReserve returns the largest need for which FitsAboveReserve succeeds now.
func (d *Monitor) AboveReserve() int64 {
	if d.dir == "" {
		return math.MaxInt64
	}
	return datadir.SpaceAbove(d.dir, d.reserve)
}

// fits returns ErrDiskFull unless keep bytes stay free after need more bytes are written.
func (d *Monitor) fits(what string, need, keep int64) error {
	if d.dir == "" {
		return nil
	}
	free, ok := datadir.HasSpace(d.dir, need, keep)
	if ok {
		return nil
	}
	return fmt.Errorf("%w: %s has %s free, but %s needs at least %s and must leave %s: "+
		"enlarge the disk, or free space on it",
		datadir.ErrDiskFull, d.dir, sizeText(free), what, sizeText(need), sizeText(keep))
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

// BackupCheck returns the check of the free space for backup.Dir.SetSpaceCheck. dataDir is the
// node's data directory ("" = none), and minFree its Limits.Minimum. A backup on the same file
// system must leave 1.25 times minFree, because a node that is below the minimum accepts writes
// again only at that level. Errors: ErrDiskFull.
func BackupCheck(dataDir string, minFree int64) func(dir string) error {
	return func(dir string) error {
		if minFree == 0 || dataDir == "" || !sameDevice(dir, dataDir) {
			return nil
		}
		need := resumeAt(minFree) + backupStep
		if free, ok := datadir.HasSpace(dir, 0, need); !ok {
			return fmt.Errorf("%w: %s has %d bytes left, a backup must leave %d", datadir.ErrDiskFull, dir, free, need)
		}
		return nil
	}
}

// CheckBackup is the BackupCheck of this disk.
func (d *Monitor) CheckBackup(dir string) error { return BackupCheck(d.dir, d.minFree)(dir) }

// sameDevice reports whether two paths are on one file system, as far as known.
func sameDevice(a, b string) bool {
	var sa, sb unix.Stat_t
	return unix.Stat(a, &sa) == nil && unix.Stat(b, &sb) == nil && sa.Dev == sb.Dev
}
