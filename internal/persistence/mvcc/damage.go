package mvcc

import (
	"context"
	"fmt"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

// verifyOrGuard verifies all tables of eng, or, with inBackground, sets a guard that verifies them
// later.
func (db *DB) verifyOrGuard(eng *engineDir, inBackground bool) error {
	if !inBackground {
		return badgerfiles.VerifyTables(context.Background(), eng.dir, db.opts.EncryptionKey, false, nil)
	}
	gd, err := badgerfiles.NewGuard(eng.dir, db.opts.EncryptionKey, db.closing.Done(), eng.damaged)
	eng.guard.Store(gd)
	return err
}

// verifyInBackground verifies in the background the tables that were not verified at the start.
func (db *DB) verifyInBackground() {
	eng, err := db.acquire()
	if err != nil {
		return
	}
	gd := eng.guard.Load()
	if gd == nil {
		eng.release()
		return
	}
	rate := db.opts.VerifyRate
	if rate <= 0 {
		rate = badgerfiles.DefaultVerifyRate
	}
	db.wg.Go(func() {
		defer eng.release()
		begin := time.Now()
		if err := gd.Run(rate); err != nil {
			return // the engine is closing, or damaged was called
		}
		eng.guard.Store(nil)
		db.log.Info("verified all tables", "bytes", gd.Size(), "took", time.Since(begin))
	})
}

// Unverified returns how many bytes of tables are not verified yet.
func (db *DB) Unverified() int64 {
	eng, err := db.acquire()
	if err != nil {
		return 0
	}
	defer eng.release()
	if gd := eng.guard.Load(); gd != nil {
		return gd.Left()
	}
	return 0
}

// damaged marks eng corrupt: nothing is read from it any more, and no later start opens it.
func (db *DB) damaged(eng *engineDir, err error) {
	if !eng.broken.CompareAndSwap(nil, &err) {
		return
	}
	db.log.Error("the engine is damaged", "error", err)
	eng.stateMu.Lock()
	werr := eng.writeState()
	eng.stateMu.Unlock()
	if werr != nil {
		db.log.Error("cannot record the damage", "error", werr)
	}
	if db.opts.Damaged != nil && !eng.superseded.Load() {
		go db.opts.Damaged(err)
	}
}

// damageErr returns the damage that was found in eng, if any.
func (eng *engineDir) damageErr() error {
	if err := eng.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// item is Badger's Get, without the keys that a range tombstone hides.
func (eng *engineDir) item(view *badger.Txn, key []byte) (*badger.Item, error) {
	ranges := eng.ranges.Load() // load before the read; sweep.go says why
	item, err := eng.verifiedItem(view, key)
	if err == nil && ranges.hides(key, item.Version(), view.ReadTs()) {
		return nil, badger.ErrKeyNotFound
	}
	return item, err
}

// verifiedItem is Badger's Get, after the blocks that it reads were verified.
func (eng *engineDir) verifiedItem(view *badger.Txn, key []byte) (item *badger.Item, err error) {
	if err := eng.damageErr(); err != nil {
		return nil, err
	}
	defer func() {
		// Badger parses a block before it verifies the checksum.
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %s: %v", ErrCorrupt, eng.dir, p)
			eng.damaged(err)
		}
	}()
	if gd := eng.guard.Load(); gd != nil {
		if _, err := gd.Cover(key, key, 0); err != nil {
			return nil, err
		}
	}
	return view.Get(key)
}
