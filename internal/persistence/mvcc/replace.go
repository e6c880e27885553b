package mvcc

import (
	"context"
	"fmt"
	"io"

	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Replace is SwitchTo for a draft with the state in snapshot r.
func (db *DB) Replace(ctx context.Context, r io.Reader) (h snapshot.Header, err error) {
	defer db.metrics.time(opReplace)(&err)
	src, err := snapshot.NewReader(r)
	if err != nil {
		return h, fmt.Errorf("replacing engine: %w", err)
	}
	h = src.Header()
	draft, err := db.store.NewDraft(ctx, src)
	if err != nil {
		return h, fmt.Errorf("replacing engine: %w", err)
	}
	return h, db.switchTo(ctx, draft, h)
}

// SwitchTo ends a draft that has the state h, and makes it the engine's state, as
// [store.Store.Replace] describes. Open views continue to read the old state. The history stays,
// with a gap before the index of h, unless that state follows a restore.
//
// After an error the old engine stays live. No Update may be open.
func (db *DB) SwitchTo(ctx context.Context, draft *store.Draft, h snapshot.Header) (err error) {
	defer db.metrics.time(opReplace)(&err)
	return db.switchTo(ctx, draft, h)
}

func (db *DB) switchTo(ctx context.Context, draft *store.Draft, h snapshot.Header) error {
	defer draft.Discard()
	if err := db.history.Sync(ctx, db.Published()); err != nil {
		return fmt.Errorf("replacing engine: %w", err)
	}
	db.watermark.mu.Lock() // the GC watermark does not move meanwhile
	defer db.watermark.mu.Unlock()
	if err := db.store.Replace(ctx, draft, h, db.prepareSwitch); err != nil {
		return fmt.Errorf("replacing engine: %w", err)
	}
	return nil
}

// prepareSwitch reads what the switch to a new directory needs, while it can still be refused. The
// store calls switched once the switch is durable. It shows the directory to readers.
func (db *DB) prepareSwitch(dir *store.Dir) (switched func(), err error) {
	eng := newEngineDir(dir, db.opts.History)
	start, dropped, err := db.historyStart(eng)
	if err != nil {
		return nil, err
	}
	return func() {
		db.history.Replaced(start, eng.Published())
		db.history.DropPrefixes(dropped)
		db.engine.Store(eng)
		db.watermark.replayFrom = 0 // it belongs to the old directory
		db.watermark.skipDelay(db.sample())
		db.waiters.wake(eng.Published())
	}, nil
}
