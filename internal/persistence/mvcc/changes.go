package mvcc

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/fair"
)

const (
	// maxScans bounds the scans of the history that run at the same time.
	maxScans = 2
	// maxChangeBytes bounds the size of one page of a Backlog, beyond a single index.
	maxChangeBytes = 1 << 20
	// maxRemembered and maxRememberedBytes bound the changes that one scan remembers. Each scan
	// reads everything newer than its start, so a larger bound means fewer scans.
	maxRemembered      = 64 << 10
	maxRememberedBytes = 4 << 20
)

// Backlog reads the changes of the stored keys with a prefix, a page at a time, for one reader that
// continues from index to index. One goroutine at a time may use it. It keeps only its position
// between calls. Readers of the same prefix share their scans through the engine's scanCache.
type Backlog struct {
	// Reserve, if not nil, is called once before Next allocates memory for changes. It may wait for
	// that memory; Next returns its error.
	Reserve func(ctx context.Context) error

	db     *DB
	prefix []byte
	// remembers is maxRemembered, except in tests.
	remembers int
	// big, if not 0, is an index with more changes than may be remembered, which is being read in
	// pieces; from is the stored key where the next piece begins.
	big  uint64
	from []byte
}

// Backlog returns a Backlog of the keys with prefix. It reads nothing yet.
func (db *DB) Backlog(prefix []byte) *Backlog {
	return &Backlog{db: db, prefix: bytes.Clone(prefix), remembers: maxRemembered}
}

// Next returns the changes after index after and up to upTo (or the published index, if that is
// lower), in order of index, then key: as many complete indexes as make at most limit changes, or
// one index if that alone has more. complete is the index up to which no change is missing;
// continue after it. It may grow without a change. An index with very many changes comes in pieces:
// they begin when after is the index before it, and until the last, complete stays there. The error
// is a CompactedError if the history does not reach back to after.
func (b *Backlog) Next(ctx context.Context, after, upTo uint64, limit int) (changes []Change, complete uint64, err error) {
	defer b.db.metrics.time(opChanges)(&err)
	if after+1 != b.big {
		b.big, b.from = 0, nil
	}
	if err := b.prepare(ctx, after, upTo); err != nil {
		return nil, after, err
	}
	v, err := b.db.historyView(after, upTo)
	if err != nil || v == nil {
		return nil, after, err
	}
	defer v.Close()
	changes, complete, err = b.read(ctx, v, after, max(limit, 1))
	if err != nil {
		return nil, after, err
	}
	return changes, complete, v.engine.labelDeletions(changes)
}

// read is Next in an open view, without labels.
func (b *Backlog) read(ctx context.Context, v *historyView, after uint64, limit int) (changes []Change, complete uint64, err error) {
	if b.big > 0 {
		return b.piece(ctx, v, limit)
	}
	found, err := b.findChanges(ctx, v, after, limit)
	if err != nil {
		return nil, after, err
	}
	if found.bigNext && after == found.complete {
		b.big = after + 1
		return b.piece(ctx, v, limit)
	}
	return v.page(ctx, found.since(after), min(found.complete, v.upTo), limit)
}

// prepare does the waiting that may take long, while the reader holds no view. It waits for the
// sweeper before it reserves memory, so that readers of other prefixes can use that memory
// meanwhile.
func (b *Backlog) prepare(ctx context.Context, after, upTo uint64) error {
	eng := b.db.engine.Load()
	if floor := eng.floor.Load(); after < floor {
		return &CompactedError{Oldest: floor}
	}
	if b.big == 0 && eng.scanned.find(b.prefix, after) == nil {
		if err := b.db.waitSwept(ctx, eng, b.prefix, after, upTo); err != nil {
			return err
		}
	}
	if b.Reserve == nil {
		return nil
	}
	return b.Reserve(ctx)
}

// findChanges returns a scan with the changes after index after, from the cache if possible.
func (b *Backlog) findChanges(ctx context.Context, v *historyView, after uint64, limit int) (*historyScan, error) {
	cache := &v.engine.scanned
	if found := cache.find(b.prefix, after); found != nil {
		return found, nil
	}
	if err := b.db.waitSwept(ctx, v.engine, b.prefix, after, v.upTo); err != nil {
		return nil, err
	}
	leave, err := b.db.enterHistory(ctx, b.db.scans)
	if err != nil {
		return nil, err
	}
	defer leave()
	// The reader that had the slot before may have scanned the same changes.
	if found := cache.find(b.prefix, after); found != nil {
		return found, nil
	}
	found, err := v.scan(ctx, b.prefix, after, max(b.remembers, limit))
	if err != nil {
		return nil, err
	}
	cache.add(found)
	return found, nil
}

// scan finds the first changes after index after: at most limit, and only complete indexes.
func (v *historyView) scan(ctx context.Context, prefix []byte, after uint64, limit int) (*historyScan, error) {
	w := window{limit: limit}
	if err := v.history(ctx, prefix, nil, after, w.add); err != nil {
		return nil, err
	}
	found := &historyScan{prefix: prefix, after: after, complete: v.upTo, changes: w.whole(), bytes: w.bytes}
	if w.cut {
		found.complete = w.cutAt - 1
		found.bigNext = len(found.changes) == 0
	}
	return found, nil
}

// piece reads the next changes of the one index that is too large to be remembered.
func (b *Backlog) piece(ctx context.Context, v *historyView, limit int) (piece []Change, complete uint64, err error) {
	index := b.big
	only := historyView{View: v.View, upTo: index}
	only.txn = v.engine.bdb.NewTransactionAt(index, false)
	defer only.txn.Discard()
	bytes := 0
	err = only.history(ctx, b.prefix, b.from, index-1, func(item *badger.Item) error {
		if len(piece) == limit || bytes > maxChangeBytes {
			b.from = item.KeyCopy(nil)
			return ErrStop
		}
		c := changeOf(item)
		if !c.Deleted {
			err := v.engine.withRecord(item, func(record []byte) error {
				c.Value = slices.Clone(record)
				return nil
			})
			if err != nil {
				return err
			}
		}
		piece = append(piece, c)
		bytes += changeSize(c)
		return nil
	})
	if errors.Is(err, ErrStop) {
		return piece, index - 1, nil
	}
	if err != nil {
		return nil, index - 1, err
	}
	b.big, b.from = 0, nil
	return piece, index, nil
}

// page reads the values of the first complete indexes of next, which has all changes up to upTo.
func (v *historyView) page(ctx context.Context, next []Change, upTo uint64, limit int) (page []Change, complete uint64, err error) {
	bytes, n := 0, 0 // the first n changes of the page are complete indexes
	for i, c := range next {
		if i > 0 && c.Index != next[i-1].Index {
			n = i
		}
		// A page has at least one complete index, however large it is.
		full := n > 0 && (i >= limit || bytes > maxChangeBytes)
		if c.Index > upTo || full {
			break
		}
		if i%scanCheckEvery == 0 {
			if err := v.db.interrupted(ctx); err != nil {
				return nil, 0, err
			}
		}
		if !c.Deleted {
			c.Value, err = v.valueAt(c.Key, c.Index)
			if err != nil {
				return nil, 0, err
			}
		}
		page = append(page, c)
		bytes += changeSize(c)
	}
	if len(page) == len(next) || next[len(page)].Index > upTo {
		return page, upTo, nil
	}
	return page[:n], next[n].Index - 1, nil
}

// valueAt returns the value that was written to a key at index.
func (v *View) valueAt(key []byte, index uint64) ([]byte, error) {
	txn := v.engine.bdb.NewTransactionAt(index, false)
	defer txn.Discard()
	item, err := v.engine.read(txn, key)
	if err == nil && item.Version != index {
		err = badger.ErrKeyNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("reading the value of index %d: %w", index, err)
	}
	return item.Value, nil
}

// enterHistory waits for one of the few slots for scans of the history, which read every table that
// has something newer. The owners of the contexts take turns.
func (db *DB) enterHistory(ctx context.Context, slots *fair.Pool) (leave func(), err error) {
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(db.closing, cancel)
	defer stop()
	slot := &fair.Claim{Owner: fair.FromContext(ctx)}
	if err := slots.Wait(wait, slot); err != nil {
		return nil, cmp.Or(ctx.Err(), ErrClosed)
	}
	return func() { slots.Release(slot) }, nil
}

// historyView opens a view at upTo that also keeps the history since after; nil if there is nothing
// between the two.
func (db *DB) historyView(after, upTo uint64) (*historyView, error) {
	eng, err := db.acquire()
	if err != nil {
		return nil, err
	}
	upTo = min(upTo, eng.published.Load())
	if err := eng.pinAt(after); err != nil {
		eng.release()
		if errors.Is(err, ErrFutureIndex) {
			return nil, nil // an index that is not published yet has no changes after it
		}
		return nil, err
	}
	v := &historyView{View: View{db: db, engine: eng, index: after, txn: eng.bdb.NewTransactionAt(upTo, false)}, upTo: upTo}
	if upTo <= after {
		v.Close()
		return nil, nil
	}
	return v, nil
}

// historyView reads at one index, upTo, and pins another: View.index is the pinned one. Do not use
// its Get or Scan: they would mix the cache at one index with Badger at the other.
type historyView struct {
	View
	upTo uint64
}

// history calls fn for every version of the keys with prefix that is above after and at most
// upTo, starting at stored key from (nil = the first). The item is valid during the call.
func (v *historyView) history(ctx context.Context, prefix, from []byte, after uint64, fn func(*badger.Item) error) error {
	// SinceTs skips whole tables without newer versions.
	it := v.engine.iterate(v.disk(), badger.IteratorOptions{Prefix: prefix, AllVersions: true, SinceTs: after})
	defer it.Close()
	failpoint.Hit("history.scan")
	n := 0
	for it.Seek([]byte(max(string(prefix), string(from)))); it.Valid(); it.Next() {
		if n%scanCheckEvery == 0 {
			if err := v.db.interrupted(ctx); err != nil {
				return err
			}
		}
		n++
		if it.Item().Version() <= after {
			continue // Badger reads SinceTs 0 as no lower bound
		}
		if err := fn(it.Item()); err != nil {
			return err
		}
	}
	return it.Err()
}

func (db *DB) interrupted(ctx context.Context) error {
	if db.closed.Load() {
		return ErrClosed
	}
	return ctx.Err()
}

// changeOf is a change without its value.
func changeOf(item *badger.Item) Change {
	return Change{Index: item.Version(), Key: item.KeyCopy(nil), Deleted: item.IsDeletedOrExpired()}
}

// window keeps the lowest of the changes that are added to it, in any order. It is a heap with the
// highest change on top, which is dropped when the window is full. From index cutAt on changes are
// then missing.
type window struct {
	limit   int
	changes []Change
	bytes   int
	cut     bool
	cutAt   uint64
}

func (w *window) add(item *badger.Item) error {
	if w.cut && item.Version() >= w.cutAt {
		return nil
	}
	c := changeOf(item)
	w.bytes += changeSize(c)
	heap.Push(w, c)
	for len(w.changes) > w.limit || (w.bytes > maxRememberedBytes && len(w.changes) > 1) {
		w.drop()
	}
	return nil
}

// drop removes the last change, and all others of its index.
func (w *window) drop() {
	index := w.changes[0].Index
	w.cut, w.cutAt = true, index
	for len(w.changes) > 0 && w.changes[0].Index == index {
		w.bytes -= changeSize(heap.Pop(w).(Change))
	}
}

// whole returns the changes in order, without the memory of the dropped ones.
func (w *window) whole() []Change {
	changes := append([]Change(nil), w.changes...)
	slices.SortFunc(changes, compareChanges)
	return changes
}

func changeSize(c Change) int { return len(c.Key) + len(c.Value) + 64 }

func compareChanges(a, b Change) int {
	return cmp.Or(cmp.Compare(a.Index, b.Index), bytes.Compare(a.Key, b.Key))
}

func (w *window) Len() int           { return len(w.changes) }
func (w *window) Less(i, j int) bool { return compareChanges(w.changes[i], w.changes[j]) > 0 }
func (w *window) Swap(i, j int)      { w.changes[i], w.changes[j] = w.changes[j], w.changes[i] }

// Push implements heap.Interface.
func (w *window) Push(x any) { w.changes = append(w.changes, x.(Change)) }

// Pop implements heap.Interface.
func (w *window) Pop() any {
	c := w.changes[len(w.changes)-1]
	w.changes[len(w.changes)-1] = Change{}
	w.changes = w.changes[:len(w.changes)-1]
	return c
}

// ChangedSince reports whether the stored keys with prefix (or, if exact, that one key) have
// changed after index after. Deletions count. So does a range tombstone of a longer or shorter
// prefix until it is swept, even if it deleted no key with this prefix. The error is a
// CompactedError if the check needs history that was dropped. An exact key that exists needs none:
// its version is enough.
func (db *DB) ChangedSince(ctx context.Context, prefix []byte, exact bool, after uint64) (changed bool, err error) {
	defer db.metrics.time(opChanges)(&err)
	v, err := db.View()
	if err != nil {
		return false, err
	}
	defer v.Close()
	if v.index <= after {
		return false, nil
	}
	if exact {
		ranges := v.engine.ranges.Load() // load before the read; sweep.go says why
		item, err := v.engine.guard.Get(v.disk(), prefix)
		if err == nil {
			version := item.Version
			if version > after {
				return true, nil
			}
			deletedSince := ranges.hides(prefix, version, v.index) && !ranges.hides(prefix, version, after)
			return deletedSince, nil
		}
		if !errors.Is(err, badger.ErrKeyNotFound) {
			return false, err
		}
	}
	leave, err := db.enterHistory(ctx, db.scans)
	if err != nil {
		return false, err
	}
	defer leave()
	return v.touched(ctx, prefix, exact, after)
}

func (v *View) touched(ctx context.Context, prefix []byte, exact bool, after uint64) (bool, error) {
	if !exact && v.engine.ranges.Load().touches(prefix, after, v.index) {
		return true, nil
	}
	floor := v.engine.floor.Load() // before the scan: versions that are dropped meanwhile are at or below a later floor
	o := badger.IteratorOptions{AllVersions: true, SinceTs: after}
	var it *cursor
	if exact {
		it = v.engine.iterateKey(v.disk(), prefix, o)
	} else {
		o.Prefix = prefix
		it = v.engine.iterate(v.disk(), o)
	}
	defer it.Close()
	n := 0
	for it.Rewind(); it.Valid(); it.Next() {
		if it.Item().Version() > after {
			return true, nil
		}
		n++
		if n%scanCheckEvery == 0 {
			if err := v.db.interrupted(ctx); err != nil {
				return false, err
			}
		}
	}
	if err := it.Err(); err != nil {
		return false, err
	}
	if after < max(floor, v.engine.floor.Load()) {
		return false, &CompactedError{Oldest: v.engine.floor.Load()}
	}
	return false, nil
}
