package mvcc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Replace replaces the engine's state with that in snapshot r. It builds a new engine directory,
// verifies the complete snapshot and makes the new files durable, and only then changes CURRENT: a
// crash anywhere leaves the old engine or the new one, complete. Open views continue to read the
// old one until they are closed, then its files are removed. Published, floor and durable index
// become the snapshot's index, and the counts those in its header. The history stays, with a gap
// before that index, unless the snapshot follows a restore.
//
// After an error the old engine stays live. No Update may be open.
func (db *DB) Replace(ctx context.Context, r io.Reader) (h snapshot.Header, err error) {
	defer db.metrics.time(opReplace)(&err)
	sr, err := snapshot.NewReader(r)
	if err != nil {
		return h, fmt.Errorf("replacing engine: %w", err)
	}
	return sr.Header(), db.replaceFrom(ctx, sr)
}

// build creates an engine directory from a snapshot: verified, durable and open, but not live yet.
func (db *DB) build(ctx context.Context, sr snapshot.Source) (*engineDir, error) {
	name, dir, err := db.newDir()
	if err != nil {
		return nil, err
	}
	failpoint.Hit("replace.after-mkdir")
	// In memory Badger cannot be closed and opened again: the open one is filled.
	if db.opts.InMemory {
		return db.buildInMemory(ctx, sr)
	}
	if err := db.fill(ctx, dir, sr); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	failpoint.Hit("replace.after-fill")
	index := sr.Header().Index
	seed := &engineDir{dir: dir}
	seed.guard = db.newGuard(seed)
	seed.logs = badgerfiles.NewLogs(dir, nil, badgerfiles.LogState{})
	seed.durable.Store(index)
	seed.floor.Store(index)
	if err := errors.Join(seed.syncFiles(ctx), seed.writeState(), filesys.Sync(db.root)); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	failpoint.Hit("replace.after-sync")
	// Opening reads every table again and verifies its checksums.
	eng, err := db.openEngineDir(name, false)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return eng, nil
}

func (db *DB) newDir() (name, dir string, err error) {
	if db.opts.InMemory {
		return "", "", nil
	}
	name, err = nextName(db.root)
	if err != nil {
		return "", "", err
	}
	dir = filepath.Join(db.root, name)
	return name, dir, os.Mkdir(dir, 0o700)
}

func (db *DB) buildInMemory(ctx context.Context, sr snapshot.Source) (*engineDir, error) {
	eng, err := db.openEngineDir("", false)
	if err != nil {
		return nil, err
	}
	if err := load(ctx, "", eng.bdb, sr); err != nil {
		eng.shut()
		return nil, err
	}
	eng.newestWrite.Store(eng.bdb.MaxVersion())
	index := sr.Header().Index
	eng.durable.Store(index)
	eng.floor.Store(index)
	eng.published.Store(index)
	eng.gaps.known = index
	eng.savedFloor = index
	eng.updateDiscardVersion(index) // all data is in tables
	return eng, nil
}

// fill writes the snapshot's records into a new Badger in dir and closes it.
func (db *DB) fill(ctx context.Context, dir string, sr snapshot.Source) error {
	bdb, err := badger.OpenManaged(db.opts.badgerOptions(dir, db.log.Named("badger")))
	if err != nil {
		return err
	}
	return errors.Join(load(ctx, dir, bdb, sr), bdb.Close())
}

const (
	// loadChunk is how many bytes of records go to the StreamWriter at a time.
	loadChunk = 4 << 20
	// loadPending bounds the bytes that the StreamWriter has taken and not yet written: the table
	// it fills and one on its way to the disk.
	loadPending = 160 << 20
)

// ReplaceBytes returns approximately how much free space Replace needs for the given
// number of records, whose keys and values have the given size in total.
func ReplaceBytes(records, bytes uint64) int64 {
	const most = 1 << 56 // no sum overflows
	bytes = min(bytes, most)
	size := int64(bytes + bytes/32 + 32*min(records, most/32))
	return size + min(size/4, loadPending) + 2*loadChunk
}

// checkSpaceToLoad returns an error if the disk of dir may not have space for the pending tables:
// tables are written through memory maps, where a full disk is a SIGBUS.
func checkSpaceToLoad(dir string, loaded int64) error {
	if dir == "" {
		return nil
	}
	free, err := freeBytes(dir)
	if err != nil {
		return err
	}
	if need := min(loaded+loaded/4, loadPending) + 2*loadChunk; free < need {
		return fmt.Errorf("%w: %s has %d bytes left, restoring needs %d", ErrNoSpace, dir, free, need)
	}
	return nil
}

// load streams the records into an empty Badger, at their own versions. They come
// in key order, so the StreamWriter can write finished tables straight to the
// lowest level: no log, no memtable, no compaction.
func load(ctx context.Context, dir string, bdb *badger.DB, sr snapshot.Source) error {
	sw := bdb.NewStreamWriter()
	defer sw.Cancel() // no effect after a Flush that succeeded
	if err := sw.Prepare(); err != nil {
		return err
	}
	loaded, err := feed(ctx, dir, sw, sr)
	if err != nil && checkSpaceToLoad(dir, loaded) != nil {
		return err
	}
	// Also after an error, if the disk has space: Cancel leaks the goroutines and the memory of the
	// last table.
	return errors.Join(err, sw.Flush())
}

// feed passes the records to sw, and returns the bytes of the full chunks that sw has taken.
func feed(ctx context.Context, dir string, sw *badger.StreamWriter, sr snapshot.Source) (loaded int64, err error) {
	buf := z.NewBuffer(loadChunk+(1<<20), "persistence.load")
	defer func() { err = errors.Join(err, buf.Release()) }()
	for {
		r, err := sr.Next()
		if errors.Is(err, io.EOF) {
			break // the footer was verified
		}
		if err != nil {
			return loaded, err
		}
		if err := keys.CheckSize(r); err != nil {
			return loaded, err
		}
		badger.KVToBuffer(&pb.KV{Key: r.Key, Value: r.Value, Version: r.Version, StreamId: 1}, buf)
		if buf.LenNoPadding() < loadChunk {
			continue
		}
		size := int64(buf.LenNoPadding())
		if err := errors.Join(ctx.Err(), checkSpaceToLoad(dir, loaded+size)); err != nil {
			return loaded, err
		}
		loaded += size
		if err := sw.Write(buf); err != nil {
			return loaded, err
		}
		buf.Reset()
	}
	if err := checkSpaceToLoad(dir, loaded+int64(buf.LenNoPadding())); err != nil {
		return loaded, err
	}
	return loaded, sw.Write(buf)
}

// switchTo makes eng the live engine directory, on disk and then for readers.
func (db *DB) switchTo(eng *engineDir) error {
	start, err := db.historyStart(eng)
	if err != nil {
		return err
	}
	if eng.dir != "" {
		failpoint.Hit("replace.before-switch")
		if err := writeCurrent(db.root, eng.name); err != nil {
			return db.undoSwitch(err)
		}
		failpoint.Hit("replace.after-switch")
		db.space.reserve(eng, db.opts.Badger)
	}
	index := eng.published.Load()
	db.history.Replaced(start, index)
	old := db.engine.Swap(eng)
	db.replayFrom = 0 // it belongs to the old engine
	db.skipFloorDelay()
	db.waiters.wake(index)
	old.superseded.Store(true)
	old.changeRanges(func(list []rangeTombstone) []rangeTombstone { return list }) // wakes calls that wait for the sweeper
	old.release()
	db.replaced = slices.DeleteFunc(append(db.replaced, old.done), isDone)
	failpoint.Hit("replace.after-swap")
	return nil
}

// undoSwitch is called when CURRENT could not be written: it may name either directory now, and
// must name the old one before the new one's files are removed.
func (db *DB) undoSwitch(cause error) error {
	old := db.engine.Load().name
	if err := writeCurrent(db.root, old); err != nil {
		if name, rerr := readCurrent(db.root); rerr != nil || name != old {
			return errors.Join(cause, fmt.Errorf("switching back to engine %s: %w", strconv.Quote(old), err))
		}
	}
	return cause
}

// removeUnused removes an engine directory that was never live, unless CURRENT names it.
func (db *DB) removeUnused(eng *engineDir) {
	if name, err := readCurrent(db.root); err == nil && name != eng.name {
		eng.superseded.Store(true)
	}
	eng.release()
}

// ReplaceFrom is Replace with records from any source. src must return io.EOF only
// after it has verified everything that it returned.
func (db *DB) ReplaceFrom(ctx context.Context, src snapshot.Source) (err error) {
	defer db.metrics.time(opReplace)(&err)
	return db.replaceFrom(ctx, src)
}

func (db *DB) replaceFrom(ctx context.Context, src snapshot.Source) error {
	h := src.Header()
	if h.Since != 0 {
		return fmt.Errorf("replacing engine: the snapshot is an increment since %d", h.Since)
	}
	if err := db.history.Sync(ctx, db.Published()); err != nil {
		return fmt.Errorf("replacing engine: %w", err)
	}
	db.floorMu.Lock() // the floor does not move meanwhile
	defer db.floorMu.Unlock()
	eng, err := db.build(ctx, src)
	if err != nil {
		return fmt.Errorf("replacing engine: %w", err)
	}
	eng.setCounts(Counts{Keys: h.Keys, Services: h.Services})
	if err := db.switchTo(eng); err != nil {
		db.removeUnused(eng)
		return fmt.Errorf("replacing engine: %w", err)
	}
	return nil
}
