// Package mvcc is the engine's store of versions, on top of Badger in managed mode. The version of
// everything that an entry of the Raft log writes is the entry's index. DESIGN.md explains the
// consequences.
package mvcc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/history"
)

// DB stores versions. Any goroutine may read. Only one at a time, the state machine, may use an
// Update, Publish and Replace.
type DB struct {
	opts Options
	log  hclog.Logger
	root string // Dir/engine; empty in memory
	lock *os.File

	engine  atomic.Pointer[engineDir]
	waiters waiters
	metrics *metrics

	// update is the one Update in use, kept to reuse its memory.
	update Update

	// floorMu is held while the floor and Badger's discard version move.
	floorMu failpoint.Mutex
	// replaced has the done channel of each superseded engine directory that may still have views.
	// floorMu guards it.
	replaced []chan struct{}
	// released and recent are the last two samples of the writes; see delayedIndex. atFloor is the
	// last one that the floor has reached. floorMu guards them.
	released, recent, atFloor sample
	// replayFrom is the newest index that AdvanceFloor was called with. The janitor uses it to
	// advance the floor between checkpoints. floorMu guards it.
	replayFrom uint64
	written    written

	history *history.History

	// compacting has a token while a compaction or a garbage collection runs.
	compacting chan struct{}
	// others is how many versions the last compaction left that are neither keys nor
	// services nor above the floor.
	others atomic.Int64
	// sweep has a token when there may be a range tombstone to sweep.
	sweep chan struct{}
	// unverified is the result of Unverified. After Open only the scrubber changes it.
	unverified atomic.Int64

	space        space
	closing      context.Context // ends with Close
	startClosing context.CancelCauseFunc
	closed       atomic.Bool
	wg           sync.WaitGroup
}

// closeTimeout is how long Close waits for open views.
const closeTimeout = 10 * time.Second

// Open opens the engine directory that Dir/engine/CURRENT names, creates an empty one if there is
// none, and removes the leftovers of an interrupted Replace. A damaged engine is ErrCorrupt, a
// directory in use ErrLocked.
func Open(o Options, log hclog.Logger) (*DB, error) {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	if err := badgerfiles.CheckFields(); err != nil {
		return nil, fmt.Errorf("opening engine: %w", err)
	}
	if err := o.Badger.Validate(); err != nil {
		return nil, fmt.Errorf("opening engine: %w", err)
	}
	o.Badger, o.History = o.Badger.withDefaults(), o.History.withDefaults()
	db := &DB{
		opts: o, log: log, metrics: newMetrics(o.Registerer),
		compacting: make(chan struct{}, 1), sweep: make(chan struct{}, 1),
	}
	db.closing, db.startClosing = context.WithCancelCause(context.Background())
	db.waiters.init()
	if err := db.open(); err != nil {
		return nil, fmt.Errorf("opening engine: %w", err)
	}
	if err := db.metrics.register(db); err != nil {
		return nil, errors.Join(fmt.Errorf("opening engine: %w", err), db.Close())
	}
	db.recent = db.sample()
	db.wg.Go(db.janitor)
	db.wg.Go(db.maintenance)
	if !o.withoutSweeper {
		db.wg.Go(db.sweeper)
	}
	db.startScrubber()
	return db, nil
}

func (db *DB) open() (err error) {
	name := ""
	if !db.opts.InMemory {
		db.root = filepath.Join(db.opts.Dir, EngineDir)
		if err := os.MkdirAll(db.root, 0o700); err != nil {
			return err
		}
		db.lock, err = lockDir(db.root)
		if err != nil {
			return err
		}
		defer func() {
			if err != nil {
				err = errors.Join(err, db.lock.Close())
			}
		}()
		name, err = currentOrNew(db.root)
		if err != nil {
			return err
		}
		if err := removeUnusedDirs(db.root, name, db.log); err != nil {
			return err
		}
	}
	eng, err := db.openEngineDir(name, db.opts.VerifyInBackground)
	if err != nil {
		return err
	}
	db.engine.Store(eng)
	if err := db.openHistory(eng); err != nil {
		eng.shut()
		return err
	}
	db.space.reserve(eng, db.opts.Badger)
	return nil
}

// Close ends the background work and all waiting calls (ErrClosed), waits up to closeTimeout for
// open views, and closes the files. It makes nothing durable. Later calls return nil.
func (db *DB) Close() error {
	db.startClosing(ErrClosed) // first, or the history could take ErrClosed for a failure of its own
	if db.closed.Swap(true) {
		return nil
	}
	db.waiters.close()
	db.wg.Wait()
	db.metrics.unregister()
	db.history.Close()
	eng := db.engine.Load()
	eng.release()
	err := db.awaitClosed(eng)
	if db.lock != nil {
		err = errors.Join(err, db.lock.Close())
	}
	return err
}

// awaitClosed waits up to closeTimeout until the live engine directory and the superseded ones are
// closed. Each closes with its last view.
func (db *DB) awaitClosed(live *engineDir) error {
	db.floorMu.Lock()
	all := append([]chan struct{}{live.done}, db.replaced...)
	db.floorMu.Unlock()
	timeout := time.After(closeTimeout)
	for _, done := range all {
		select {
		case <-done:
		case <-timeout:
			return fmt.Errorf("closing engine: views are still open after %v", closeTimeout)
		}
	}
	return live.closeErr
}

func isDone(done chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// acquire takes a reference on the live engine directory; release it.
func (db *DB) acquire() (*engineDir, error) {
	for {
		if db.closed.Load() {
			return nil, ErrClosed
		}
		// An engine directory that Replace has just replaced cannot be retained: load the new one.
		if eng := db.engine.Load(); eng.retain() {
			return eng, nil
		}
	}
}

// MaxVersion returns the newest version in the engine, published or not. Lower versions may be
// missing after a power cut.
func (db *DB) MaxVersion() uint64 {
	eng, err := db.acquire()
	if err != nil {
		return 0
	}
	defer eng.release()
	// Badger's MaxVersion would race with the writes of the sweeper.
	return max(eng.versionAtOpen, eng.newestWrite.Load())
}

// IsNoSpace reports whether err means that the disk has no space, inodes or quota left.
func IsNoSpace(err error) bool {
	return filesys.IsFull(err) || errors.Is(err, ErrNoSpace)
}

func (db *DB) interrupted(ctx context.Context) error {
	if db.closed.Load() {
		return ErrClosed
	}
	return ctx.Err()
}
