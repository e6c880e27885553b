// Package mvcc is the storage engine: the state machine writes the effects of log entries with an
// Update, and readers open a View of one version. The version of everything that an entry writes is
// the entry's index; internal/persistence/DESIGN.md explains the consequences. Package store has
// the recent versions, and package history the earlier ones.
package mvcc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// DB stores versions. Any goroutine may read. Only one at a time, the state machine, may use an
// Update, Publish and Replace.
type DB struct {
	opts    Options
	log     hclog.Logger
	store   *store.Store
	history *history.History

	engine  atomic.Pointer[engineDir]
	waiters waiters
	metrics *metrics
	// update is the one Update in use, kept to reuse its memory.
	update    Update
	written   written
	watermark watermarkLimits
	compactor compactor

	closing      context.Context // ends with Close
	startClosing context.CancelCauseFunc
	closed       atomic.Bool
	wg           sync.WaitGroup
}

// engineDir is a directory of the store, with what this package knows about its keys. Replace
// exchanges them together.
type engineDir struct {
	*store.Dir
	cache recordCache
	hot   hotKeys
}

func newEngineDir(dir *store.Dir, h History) *engineDir {
	eng := &engineDir{Dir: dir}
	eng.cache.init(max(dir.MaxVersion(), dir.Published()))
	eng.hot.init(h.KeyMemory)
	return eng
}

// Open opens the store and the history in Dir, and creates them if necessary. A damaged engine is
// ErrCorrupt, a directory in use ErrLocked.
func Open(o Options, log hclog.Logger) (_ *DB, err error) {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	o.History = o.History.withDefaults()
	db := &DB{opts: o, log: log, metrics: newMetrics(o.Registerer)}
	db.compactor.db = db
	db.closing, db.startClosing = context.WithCancelCause(context.Background())
	db.waiters.init()
	db.store, err = store.Open(store.Options{
		Dir: o.Dir, InMemory: o.InMemory, EncryptionKey: o.EncryptionKey, Badger: o.Badger,
		VerifyInBackground: o.VerifyInBackground, VerifyRate: o.VerifyRate, Damaged: o.Damaged,
		Spare: o.History.Spare, NoSweeper: o.withoutSweeper,
		Idle: func() bool { return db.written.isQuietFor(rateEvery) },
	}, log)
	if err != nil {
		return nil, fmt.Errorf("opening engine: %w", err)
	}
	eng := newEngineDir(db.store.Live(), o.History)
	db.engine.Store(eng)
	if err := db.openHistory(eng); err != nil {
		return nil, fmt.Errorf("opening engine: %w", errors.Join(err, db.store.Close()))
	}
	if err := db.metrics.register(db); err != nil {
		return nil, fmt.Errorf("opening engine: %w", errors.Join(err, db.Close()))
	}
	db.store.Start()
	db.watermark.recent = db.sample()
	db.wg.Go(db.janitor)
	db.wg.Go(db.compactor.schedule)
	return db, nil
}

// Close ends the background work and all waiting calls (ErrClosed), waits up to ten seconds for
// open views, and closes the files. It makes nothing durable. Later calls return nil.
func (db *DB) Close() error {
	db.startClosing(ErrClosed) // before reads fail, or the recorder could give up and leave a gap
	if db.closed.Swap(true) {
		return nil
	}
	db.store.Stop()
	db.waiters.close()
	db.wg.Wait()
	db.metrics.unregister()
	db.history.Close()
	return db.store.Close()
}

// Store returns the engine's store, which knows the state of the disk and of the background work.
// Only the DB writes to it, replaces it and closes it.
func (db *DB) Store() *store.Store { return db.store }

// acquire takes a reference on the live engine directory; release it.
func (db *DB) acquire() (*engineDir, error) {
	for {
		if db.closed.Load() {
			return nil, ErrClosed
		}
		// An engine directory that Replace has just replaced cannot be retained: load the new one.
		if eng := db.engine.Load(); eng.Retain() {
			return eng, nil
		}
	}
}

func (db *DB) interrupted(ctx context.Context) error {
	if db.closed.Load() {
		return ErrClosed
	}
	return ctx.Err()
}

// MaxVersion returns the newest version in the engine, published or not. Lower versions may be
// missing after a power cut.
func (db *DB) MaxVersion() uint64 {
	if db.closed.Load() {
		return 0
	}
	return db.engine.Load().MaxVersion()
}

// DurableIndex returns the index up to which everything survives a power cut,
// according to state.json.
func (db *DB) DurableIndex() uint64 { return db.engine.Load().DurableIndex() }

// MakeDurable makes everything at or below index survive a power cut, and then writes index to
// state.json. index must be published. A Raft snapshot may only be finished after it, because the
// log is truncated after a snapshot. The durable index never decreases.
func (db *DB) MakeDurable(ctx context.Context, index uint64) (err error) {
	defer db.metrics.time(opMakeDurable)(&err)
	eng, err := db.acquire()
	if err != nil {
		return err
	}
	defer eng.Release()
	if newest := eng.Published(); index > newest {
		return fmt.Errorf("making %d durable: %w", index, &FutureIndexError{Newest: newest})
	}
	if err := db.history.Sync(ctx, index); err != nil {
		return fmt.Errorf("making %d durable: %w", index, err)
	}
	if err := eng.MakeDurable(ctx, index); err != nil {
		return fmt.Errorf("making %d durable: %w", index, err)
	}
	return nil
}
