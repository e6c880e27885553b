package mvcc

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/internal/failpoint"
)

// DurableIndex returns the index up to which everything survives a power cut,
// according to state.json.
func (db *DB) DurableIndex() uint64 { return db.engine.Load().durable.Load() }

// MakeDurable makes everything at or below index survive a power cut, and then writes index to
// state.json. index must be published. A Raft snapshot may only be finished after it, because the
// log is truncated after a snapshot. The durable index never decreases.
func (db *DB) MakeDurable(ctx context.Context, index uint64) (err error) {
	defer db.metrics.time(opMakeDurable)(&err)
	eng, err := db.acquire()
	if err != nil {
		return err
	}
	defer eng.release()
	if newest := eng.published.Load(); index > newest {
		return fmt.Errorf("making %d durable: %w", index, &FutureIndexError{Newest: newest})
	}
	if err := db.history.Sync(ctx, index); err != nil {
		return fmt.Errorf("making %d durable: %w", index, err)
	}
	eng.tombstoneMu.Lock()
	defer eng.tombstoneMu.Unlock()
	eng.stateMu.Lock()
	defer eng.stateMu.Unlock()
	if index <= eng.durable.Load() {
		return nil
	}
	if err := eng.syncFiles(ctx); err != nil {
		return fmt.Errorf("making %d durable: %w", index, err)
	}
	failpoint.Hit("durable.after-sync")
	logs, err := eng.logs.Mark(index)
	if err != nil {
		return fmt.Errorf("making %d durable: %w", index, err)
	}
	failpoint.Hit("durable.after-marks")
	before, logsBefore := eng.durable.Load(), eng.logs.LogState
	eng.durable.Store(index)
	eng.logs.LogState = logs
	if err := eng.writeState(); err != nil {
		eng.durable.Store(before)
		eng.logs.KeepBoth(logsBefore) // state.json may have the old content or the new
		return fmt.Errorf("making %d durable: %w", index, err)
	}
	failpoint.Hit("durable.after-state")
	_ = eng.logs.RemoveRetained() // retried the next time, or at the next start
	return nil
}

// syncFiles makes everything durable that was written to Badger before the call.
func (eng *engineDir) syncFiles(ctx context.Context) error {
	return eng.logs.Sync(ctx)
}
