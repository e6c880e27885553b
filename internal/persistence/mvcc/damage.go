package mvcc

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

const (
	// firstScrubDelay leaves the processor to the start. firstScrubRate is how many bytes a second
	// are verified after it: a GB in 10 s, for about a fifth of a processor.
	firstScrubDelay = 2 * time.Second
	firstScrubRate  = 100 << 20
	// scrubPause is the time between two passes, and scrubRate the bytes a second of each later
	// one: a GB in 8 minutes.
	scrubPause = time.Minute
	scrubRate  = 2 << 20
)

var errSuperseded = errors.New("the engine was replaced")

// verifyAtOpen verifies the tables of eng before Badger opens them: completely, or, with
// inBackground, only as far as Badger reads them then.
func (db *DB) verifyAtOpen(eng *engineDir, inBackground bool) error {
	if inBackground {
		return badgerfiles.VerifyIndexes(eng.dir, db.opts.EncryptionKey)
	}
	return badgerfiles.VerifyTables(context.Background(), eng.dir, db.opts.EncryptionKey, false, nil)
}

// startScrubber verifies all tables again and again until the engine closes. Reads do not depend on
// it. It finds damage in data that is not read, while the node can still rebuild its engine.
func (db *DB) startScrubber() {
	if db.opts.InMemory {
		return
	}
	if db.opts.VerifyInBackground {
		for _, t := range db.engine.Load().bdb.Tables() {
			db.unverified.Add(int64(t.OnDiskSize))
		}
	}
	db.wg.Go(func() {
		db.firstScrub()
		for sleep.For(db.closing, scrubPause) == nil {
			_ = db.scrub(scrubRate) // the guard reports damage; after other errors the next pass tries again
		}
	})
}

// firstScrub verifies the tables that the start did not read.
func (db *DB) firstScrub() {
	size := db.Unverified()
	if size == 0 || sleep.For(db.closing, firstScrubDelay) != nil {
		return
	}
	defer db.unverified.Store(0)
	begin := time.Now()
	if db.scrub(cmp.Or(db.opts.VerifyRate, firstScrubRate)) == nil {
		db.log.Info("verified all tables", "bytes", size, "took", time.Since(begin))
	}
}

// scrub verifies each table of the live engine directory once, rate bytes a second.
func (db *DB) scrub(rate int64) error {
	eng, err := db.acquire()
	if err != nil {
		return err
	}
	defer eng.release()
	throttle := func(n int64) error {
		if left := db.unverified.Load(); left > 0 {
			db.unverified.Store(max(left-n, 1)) // 0 means that the first pass has ended
		}
		if eng.superseded.Load() {
			return errSuperseded
		}
		return sleep.For(db.closing, time.Duration(n)*time.Second/time.Duration(rate))
	}
	for _, t := range eng.bdb.Tables() {
		if err := eng.guard.Scrub(t.ID, throttle); err != nil {
			return err
		}
	}
	return nil
}

// Unverified returns about how many bytes of tables were not verified since the start.
func (db *DB) Unverified() int64 { return db.unverified.Load() }

// newGuard returns the guard of eng, whose dir is set.
func (db *DB) newGuard(eng *engineDir) *badgerfiles.Guard {
	return badgerfiles.NewGuard(eng.dir, db.opts.EncryptionKey, func(err error) {
		eng.damageNoted.Do(func() { db.noteDamage(eng, err) })
	})
}

// noteDamage records that eng is damaged, so that no later start opens it.
func (db *DB) noteDamage(eng *engineDir, err error) {
	db.log.Error("the engine is damaged", "error", err)
	eng.stateMu.Lock()
	werr := eng.writeState()
	if werr != nil {
		// A removal needs no descriptor, inode or space, whose lack may have caused the damage. No
		// start opens an engine that has data and no state.
		werr = os.Remove(filepath.Join(eng.dir, stateFile))
	}
	eng.stateMu.Unlock()
	if werr != nil {
		db.log.Error("cannot record the damage", "error", werr)
	}
	if db.opts.Damaged != nil && !eng.superseded.Load() {
		go db.opts.Damaged(err)
	}
}

// damageErr returns the damage that was found in eng, if any.
func (eng *engineDir) damageErr() error { return eng.guard.Err() }

// read returns the record and the version of a key, unless a range tombstone hides it. The error is
// badger.ErrKeyNotFound if the key does not exist.
func (eng *engineDir) read(view *badger.Txn, key []byte) (badgerfiles.Item, error) {
	ranges := eng.ranges.Load() // load before the read; sweep.go says why
	item, err := eng.guard.Get(view, key)
	if err != nil {
		return item, err
	}
	if ranges.hides(key, item.Version, view.ReadTs()) {
		return badgerfiles.Item{}, badger.ErrKeyNotFound
	}
	if item.UserMeta == stubMeta {
		item.Value, err = eng.readBlob(key, item.Version)
	}
	return item, err
}
