package mvcc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/failpoint"
)

// Maintained is the result of a compaction or a garbage collection.
type Maintained struct {
	Before, After Usage
	Took          time.Duration
	// KeptDropped is set if the floor was too low to remove the versions of a dropped history.
	KeptDropped bool
	// KeptLog is set by a node whose Raft log and snapshot still have the removed data, because a
	// new snapshot does not fit on the disk.
	KeptLog bool
}

// gcRatio is the minimum share of garbage for which a value log file is rewritten.
const gcRatio = 0.5

// CollectGarbage rewrites value log files that are mostly garbage. The engine's are empty (see
// keys.ValueThreshold), so it has work only in an engine that another program wrote. When ctx ends,
// it continues in the background and CollectGarbage returns ctx's error. Any goroutine may call it.
// Errors: ErrMaintaining, ErrClosed.
func (db *DB) CollectGarbage(ctx context.Context) (Maintained, error) {
	return db.maintain(ctx, opGC, func(ctx context.Context, eng *engineDir) error {
		if eng.dir == "" {
			return nil
		}
		for {
			failpoint.Hit("gc.before-file")
			err := eng.bdb.RunValueLogGC(gcRatio)
			failpoint.Hit("gc.after-file")
			if errors.Is(err, badger.ErrNoRewrite) {
				return nil
			}
			if err == nil {
				err = db.interrupted(ctx)
			}
			if err != nil {
				return err
			}
		}
	})
}

// Compact rewrites the engine's tables into one level, without the old versions that are below the
// floor. Reads and writes continue. It reads and writes the complete engine once, in steps that
// need BadgerOptions.Reserve of free disk. Under heavy writes it does not finish until they pause;
// on a disk that cannot hold the tables twice, such writes wait for it instead (see Waits).
// When ctx ends, it continues in the background and Compact returns ctx's error. Any goroutine may
// call it. Errors: ErrMaintaining, ErrNoSpace, ErrSuperseded, ErrClosed.
func (db *DB) Compact(ctx context.Context) (Maintained, error) {
	db.floorMu.Lock()
	db.skipFloorDelay()
	db.floorMu.Unlock()
	db.AdvanceFloor(0)
	return db.maintain(ctx, opCompact, db.compact)
}

// Maintaining reports whether Compact or CollectGarbage is running.
func (db *DB) Maintaining() bool { return len(db.compacting) > 0 }

// maintain runs work in a goroutine, one at a time. The work continues when ctx ends, and stops
// only when the engine closes.
func (db *DB) maintain(ctx context.Context, op string, work func(context.Context, *engineDir) error) (m Maintained, err error) {
	select {
	case db.compacting <- struct{}{}:
	default:
		return m, ErrMaintaining
	}
	eng, err := db.acquire()
	if err != nil {
		<-db.compacting
		return m, err
	}
	begin := time.Now()
	m.KeptDropped = eng.floor.Load() < db.history.Start()
	m.Before, err = db.usage(eng)
	if err != nil {
		eng.release()
		<-db.compacting
		return m, err
	}
	done := make(chan error, 1)
	go func() {
		err := work(context.WithoutCancel(ctx), eng)
		db.metrics.observe(op, begin, err)
		<-db.compacting
		eng.release()
		done <- err
	}()
	select {
	case err = <-done:
	case <-ctx.Done():
		return m, ctx.Err()
	}
	m.Took = time.Since(begin)
	if err != nil {
		return m, err
	}
	m.After, err = db.Usage()
	return m, err
}

func (db *DB) compact(ctx context.Context, eng *engineDir) error {
	if err := db.checkSpaceToCompact(eng); err != nil {
		return fmt.Errorf("compacting: %w", err)
	}
	failpoint.Hit("compact.after-floor")
	before := db.written.versions.Load()
	// In a new engine the first pass only moves all tables below level zero; see
	// updateDiscardVersion. Another pass may only raise the discard version; see flatten. Flatten
	// ignores an engine with only a few tables on level zero. Each pass adds one, and such a pass
	// does not count: otherwise a small engine would only grow.
	for passes, extra := 3, db.opts.Badger.NumLevelZeroTables; passes > 0; passes-- {
		all, err := db.flatten(ctx, eng)
		if err != nil {
			return fmt.Errorf("compacting: %w", err)
		}
		if all {
			break
		}
		lower := slices.ContainsFunc(eng.bdb.Levels()[1:], func(l badger.LevelInfo) bool { return l.NumTables > 0 })
		if !lower && extra > 0 && eng.floor.Load() > 0 && db.checkSpaceToCompact(eng) == nil {
			passes++
			extra--
		}
	}
	if err := eng.damageErr(); err != nil {
		return fmt.Errorf("compacting: %w", err)
	}
	_, versions := eng.storedInline()
	counts := db.Counts()
	kept := int64(counts.Keys+counts.Services) + db.recentVersions() + db.written.versions.Load() - before
	db.others.Store(max(versions-kept, 0))
	return nil
}

// flatten merges all tables into one level, and reports whether everything that may be dropped was
// dropped.
func (db *DB) flatten(ctx context.Context, eng *engineDir) (all bool, err error) {
	release := db.holdWrites(eng)
	defer release()
	floor, flushed := eng.floor.Load(), uint64(0)
	db.floorMu.Lock()
	discarding := eng.discardVersion >= floor
	db.floorMu.Unlock()
	lower := eng.lowerTables()
	if floor > 0 {
		done, err := db.rewriteTables(ctx, eng, floor)
		if err != nil {
			return false, err
		}
		if done {
			flushed = floor
		}
	}
	failpoint.Hit("compact.after-touch")
	db.floorMu.Lock()
	all = eng.updateDiscardVersion(flushed)
	db.floorMu.Unlock()
	// A flush may have started a compaction in the background with the old discard version. It
	// leaves nothing that makes Flatten rewrite its tables again. Level zero is full while it runs,
	// and the lower levels have other tables after it.
	n := eng.bdb.Levels()[0].NumTables
	compacted := n == 0 || n >= db.opts.Badger.NumLevelZeroTables || !slices.Equal(lower, eng.lowerTables())
	if compacted && !discarding {
		all = false
	}
	if eng.superseded.Load() {
		return false, ErrSuperseded
	}
	if err := eng.bdb.Flatten(1); err != nil {
		return false, err
	}
	failpoint.Hit("compact.after-flatten")
	return all, nil
}

// lowerTables returns the ids of the tables below level zero.
func (eng *engineDir) lowerTables() (ids []uint64) {
	for _, t := range eng.bdb.Tables() {
		if t.Level > 0 {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// checkSpaceToCompact returns an error if the disk may be too full: tables are written through
// memory maps, where a full disk is a SIGBUS. A step of a compaction takes some tables of one level
// and those below them, and removes them at its end, unless the whole state is being read.
func (db *DB) checkSpaceToCompact(eng *engineDir) error {
	if eng.dir == "" {
		return nil
	}
	free, err := freeBytes(eng.dir)
	if err != nil {
		return err
	}
	need := db.opts.Badger.Reserve()
	if free < need {
		return fmt.Errorf("%w: %s has %d bytes left, a compaction needs %d", ErrNoSpace, eng.dir, free, need)
	}
	if eng.throttle.Scans() == 0 {
		return nil
	}
	used, err := db.usage(eng)
	if err != nil {
		return err
	}
	if free < need+used.SST {
		return fmt.Errorf("%w: %s has %d bytes left, a compaction needs %d while a backup, snapshot or comparison reads the old tables: "+
			"repeat it when that has ended", ErrNoSpace, eng.dir, free, need+used.SST)
	}
	return nil
}

// recentVersions returns the approximate number of versions above the floor.
func (db *DB) recentVersions() int64 {
	db.floorMu.Lock()
	defer db.floorMu.Unlock()
	return db.written.versions.Load() - db.atFloor.versions
}

// A scheduled compaction runs if garbage is more than a quarter of the live data and more than
// garbageBytes, and less than quietRate bytes a second were written for quietTime: a busy engine
// compacts by itself.
const (
	garbageBytes = 32 << 20
	quietTime    = 15 * time.Second
	quietRate    = 1 << 20
)

// isQuiet reports whether so little was written recently that a compaction can finish.
func (db *DB) isQuiet() bool { return db.quietFor() >= quietTime }

// worthCompacting reports whether a scheduled compaction should run now.
func (db *DB) worthCompacting(eng *engineDir) bool {
	if !db.isQuiet() {
		return false
	}
	stored, versions := eng.storedInline()
	counts := db.Counts()
	alive := int64(counts.Keys+counts.Services) + db.others.Load() + db.recentVersions()
	garbage := versions - alive
	if garbage > alive/4 && stored/max(versions, 1)*garbage > garbageBytes {
		return true
	}
	return db.hasBlobGarbage(eng)
}

// hasBlobGarbage reports whether old blobs alone are worth a compaction. They are counted in bytes,
// because a thousand of them can be larger than a million other versions.
func (db *DB) hasBlobGarbage(eng *engineDir) bool {
	stored, _ := eng.stored()
	blobs, _ := sumTables(eng.blobTables())
	worth := func(garbage int64) bool { return garbage > (stored-garbage)/4 && garbage > garbageBytes }
	if !worth(blobs) {
		return false // saves the scan
	}
	// An error means that the engine is closing, or has damage that the guard has reported.
	needed, err := db.neededBlobBytes(db.closing, eng)
	return err == nil && worth(blobs-needed)
}

// maintenance collects garbage and compacts on schedule, until Close.
func (db *DB) maintenance() {
	every := db.opts.MaintenanceInterval
	if every <= 0 {
		return
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-db.closing.Done():
			return
		case <-tick.C:
			db.maintainOnce(db.closing) // Close waits for work in progress
		}
	}
}

func (db *DB) maintainOnce(ctx context.Context) {
	if _, err := db.CollectGarbage(ctx); err != nil && !errors.Is(err, ErrMaintaining) && ctx.Err() == nil {
		db.log.Warn("collecting garbage", "error", err)
	}
	eng, err := db.acquire()
	if err != nil {
		return
	}
	worth := db.worthCompacting(eng)
	if !db.isQuiet() && db.hasBlobGarbage(eng) {
		if err := db.rewriteBlobTables(ctx, eng); err != nil && ctx.Err() == nil {
			db.log.Warn("removing old versions of large records", "error", err)
		}
	}
	eng.release()
	if !worth {
		return
	}
	m, err := db.Compact(ctx)
	switch {
	case ctx.Err() != nil, errors.Is(err, ErrMaintaining):
	case err != nil:
		db.log.Warn("compacting", "error", err)
	default:
		db.log.Info("compacted", "before", m.Before.SST, "after", m.After.SST, "took", m.Took.Round(time.Millisecond))
	}
}
