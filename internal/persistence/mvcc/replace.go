package mvcc

import (
	"context"
	"fmt"
	"io"

	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Replace replaces the engine's state with that in snapshot r, as [store.Store.Replace] describes.
// Open views continue to read the old state. The history stays, with a gap before the snapshot's
// index, unless the snapshot follows a restore.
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
	db.watermark.mu.Lock() // the GC watermark does not move meanwhile
	defer db.watermark.mu.Unlock()
	if err := db.store.Replace(ctx, src, db.prepareSwitch); err != nil {
		return fmt.Errorf("replacing engine: %w", err)
	}
	return nil
}

// prepareSwitch returns the function that shows a new directory to readers.
func (db *DB) prepareSwitch(dir *store.Dir) (switched func(), err error) {
	eng := newEngineDir(dir, db.opts.History)
	start, dropped, err := db.historyStart(eng)
	return func() {
		db.history.Replaced(start, eng.Published())
		db.history.DropPrefixes(dropped)
		db.engine.Store(eng)
		db.watermark.replayFrom = 0 // it belongs to the old directory
		db.watermark.skipDelay(db.sample())
		db.waiters.wake(eng.Published())
	}, err
}
