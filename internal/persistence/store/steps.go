package store

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

// A step of a compaction merges one table with all tables below it, and frees their space only at
// its end. A small table with the keys "a" and "z" is above the whole engine, which is then on the
// disk twice. Badger cannot give up a step, so one that does not fit blocks the engine until the
// disk is enlarged. This file keeps the steps small; see "Compactions on a tight disk" in
// internal/persistence/DESIGN.md.

const (
	// padKeys deletions for each table limit a step of a compaction to stepTables tables.
	padKeys    = 1000
	stepTables = 15
	// maxPadPrefix is how many bytes of a table's first key these deletions repeat.
	maxPadPrefix = 256
)

// pad divides the next compaction into small steps. Badger ends a new table that is above ten
// others, but checks that only after each 5,000 keys. So pad writes enough deletions at the
// beginning of each table. Their keys cannot exist at the GC watermark, because they have 128
// random bits.
func (w *tableRewriter) pad(ctx context.Context) error {
	if w.dir.path == "" || len(w.firstKeys) <= stepTables {
		return nil
	}
	random := []byte(rand.Text())
	for _, first := range w.firstKeys {
		prefix := slices.Concat(first[:min(len(first), maxPadPrefix)], []byte{0}, random)
		padding := make([][]byte, padKeys)
		for i := range padding {
			padding[i] = binary.BigEndian.AppendUint16(slices.Clip(prefix), uint16(i))
		}
		if err := w.delete(ctx, padding); err != nil {
			return err
		}
	}
	return nil
}

var errWritesHeld = fmt.Errorf("%w: writes wait for the end of a compaction, "+
	"because the disk cannot hold the tables twice", ErrNoSpace)

// holdWrites limits the writes to a part of one memtable until release is called, if the disk
// cannot hold the tables twice. Flatten would move each new table down at once, and those have no
// padding.
func (d *Dir) holdWrites() (release func()) {
	if _, tight := d.stepLimit(); !tight {
		return func() {}
	}
	d.allowedWrites.Store(d.store.opts.Badger.MemTableSize * 3 / 4)
	d.holdsWrites.Store(true)
	return func() {
		d.holdsWrites.Store(false)
		d.store.space.waited(nil) // a write that waits for another reason sets it again
	}
}

// admitWrite counts a write of n bytes, or returns errWritesHeld if it must wait.
func (d *Dir) admitWrite(n int64) error {
	if !d.holdsWrites.Load() {
		return nil
	}
	left := d.allowedWrites.Add(-n)
	if left < 0 {
		return errWritesHeld
	}
	return nil
}

// awaitRelease waits until writes are no longer held. It is for the sweeper, whose work can wait,
// and would use up the writes that remain for clients.
func (d *Dir) awaitRelease() error {
	for d.holdsWrites.Load() {
		if err := d.store.space.pause(d, errWritesHeld); err != nil {
			return err
		}
	}
	return nil
}

// WritesLeft returns how many bytes may be written before writes wait for the end of a compaction;
// math.MaxInt64 if there is no such limit. A node should keep the last of them for renewals.
func (s *Store) WritesLeft() int64 {
	d := s.Live()
	if !d.holdsWrites.Load() {
		return math.MaxInt64
	}
	return d.allowedWrites.Load()
}

// compactionMustWait reports whether the disk has no space for another table. While a scan reads
// the old tables, even small steps free nothing. A compaction then waits for its end much earlier,
// so that the tables in progress still fit and the node still accepts deletions.
func (d *Dir) compactionMustWait() bool {
	need := d.store.opts.Badger.spaceFloor(0)
	if d.throttle.Scans() > 0 {
		need = d.store.opts.Badger.Reserve() + stepTables*tableSize
	}
	_, free, _, err := filesys.Space(d.path)
	return err == nil && free < need
}

// stepLimit returns how many bytes a step may rewrite, and whether the tables have more than that.
func (d *Dir) stepLimit() (limit int64, tight bool) {
	if d.path == "" {
		return 0, false
	}
	free, err := freeBytes(d.path)
	if err != nil {
		return 0, false // writes wait anyway
	}
	limit = max(d.store.opts.Spare(free), d.store.opts.Badger.Headroom())
	return limit, d.tableBytes() > limit
}

// NeedsCompaction reports whether Badger may soon begin a step that does not fit on the disk. The
// caller should run Compact first, which does that work in small steps.
func (s *Store) NeedsCompaction() bool {
	d, err := s.acquire()
	if err != nil {
		return false
	}
	defer d.Release()
	limit, tight := d.stepLimit()
	if !tight {
		return false
	}
	levels := d.bdb.Levels()
	tables := make([][]badger.TableInfo, len(levels))
	for _, t := range d.bdb.Tables() {
		tables[t.Level] = append(tables[t.Level], t)
	}
	// Badger moves tables down when their level has reached its target size.
	arriving := levels[0].Size
	for i := 1; i < len(levels)-1; i++ {
		arriving += levels[i].Size
		if arriving >= levels[i].TargetSize/2 && largestStep(tables[i], tables[i+1]) > limit {
			return true
		}
	}
	return false
}

// largestStep returns the most bytes of the lower tables that one of the upper tables overlaps.
func largestStep(upper, lower []badger.TableInfo) (largest int64) {
	for _, top := range upper {
		var size int64
		for _, t := range lower {
			if badgerfiles.Overlap(top, t) {
				size += int64(t.OnDiskSize)
			}
		}
		largest = max(largest, size)
	}
	return largest
}
