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
)

const (
	// maxChangeBytes bounds the size of one page of a Backlog, beyond a single index.
	maxChangeBytes = 1 << 20
	// maxRemembered and maxRememberedBytes bound the changes that a Backlog caches. Each scan reads
	// everything newer than its start, so a larger cache means fewer scans.
	maxRemembered      = 64 << 10
	maxRememberedBytes = 4 << 20
)

// Backlog reads the changes of the stored keys with a prefix, a page at a time, for one reader that
// continues from index to index. One goroutine may use it. It keeps nothing open in the engine, and
// its memory is bounded however long the history is.
type Backlog struct {
	// BeforeValues, if not nil, is called before Next reads values. It may wait for memory; Next
	// returns its error.
	BeforeValues func(ctx context.Context) error
	// OnePage: a scan remembers only as many changes as Next may return.
	OnePage bool

	db     *DB
	prefix []byte
	// next has the changes of engine after index after and up to complete, without their values.
	next            []Change
	after, complete uint64
	engine          *engineDir
	// remembers is maxRemembered, except in tests.
	remembers int
	// big, if not 0, is after+1, an index with more changes than may be remembered, which is read
	// in pieces; from is the stored key where the next piece begins.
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
// until the last, complete is the index before it. The error is a CompactedError if the history
// does not reach back to after.
func (b *Backlog) Next(ctx context.Context, after, upTo uint64, limit int) (changes []Change, complete uint64, err error) {
	defer b.db.metrics.time(opChanges)(&err)
	v, err := b.db.historyView(after, upTo)
	if err != nil || v == nil {
		return nil, after, err
	}
	defer v.Close()
	limit = max(limit, 1)
	if b.engine != v.engine || b.after != after || b.complete <= after && b.big == 0 {
		if err := b.findChanges(ctx, v, after, limit); err != nil {
			return nil, after, err
		}
	}
	if b.BeforeValues != nil {
		if err := b.BeforeValues(ctx); err != nil {
			return nil, after, err
		}
	}
	if b.big > 0 && b.big <= v.upTo {
		return b.piece(ctx, v, limit)
	}
	return b.page(ctx, v, upTo, limit)
}

// findChanges finds the changes after index after. An index with more changes than may be
// remembered is left to piece.
func (b *Backlog) findChanges(ctx context.Context, v *historyView, after uint64, limit int) error {
	if err := b.db.waitSwept(ctx, v.engine, b.prefix, after, v.upTo); err != nil {
		return err
	}
	leave, err := b.db.enterHistory(ctx)
	if err != nil {
		return err
	}
	defer leave()
	b.next, b.engine, b.after, b.complete, b.big, b.from = nil, v.engine, after, after, 0, nil
	w := window{limit: max(b.remembers, limit)}
	if b.OnePage {
		w.limit = limit
	}
	if err := v.history(ctx, b.prefix, nil, after, w.add); err != nil {
		return err
	}
	b.next, b.complete = w.whole(), v.upTo
	if !w.cut {
		return nil
	}
	b.complete = w.cutAt - 1
	if len(b.next) == 0 {
		b.big, b.after = w.cutAt, b.complete
	}
	return nil
}

// piece reads the next changes of the one index that is too large to be remembered.
func (b *Backlog) piece(ctx context.Context, v *historyView, limit int) (piece []Change, complete uint64, err error) {
	b.after = b.big - 1
	only := historyView{View: v.View, upTo: b.big}
	only.txn = v.engine.bdb.NewTransactionAt(b.big, false)
	defer only.txn.Discard()
	bytes := 0
	err = only.history(ctx, b.prefix, b.from, b.big-1, func(item *badger.Item) error {
		if len(piece) == limit || bytes > maxChangeBytes {
			b.from = item.KeyCopy(nil)
			return ErrStop
		}
		c := changeOf(item)
		if !c.Deleted {
			if c.Value, err = item.ValueCopy(nil); err != nil {
				return err
			}
		}
		piece = append(piece, c)
		bytes += changeSize(c)
		return nil
	})
	if errors.Is(err, ErrStop) {
		return piece, b.after, nil
	}
	if err != nil {
		return nil, b.after, err
	}
	b.after, b.complete, b.big, b.from = b.big, b.big, 0, nil
	return piece, b.after, nil
}

// page reads the values of the next complete indexes.
func (b *Backlog) page(ctx context.Context, v *historyView, upTo uint64, limit int) (page []Change, complete uint64, err error) {
	bytes, n := 0, 0 // the first n changes of the page are complete indexes
	for i, c := range b.next {
		if i > 0 && c.Index != b.next[i-1].Index {
			n = i
		}
		if c.Index > upTo || n > 0 && (i >= limit || bytes > maxChangeBytes) {
			break
		}
		if i%scanCheckEvery == 0 {
			if err := b.db.interrupted(ctx); err != nil {
				return nil, 0, err
			}
		}
		if !c.Deleted {
			if c.Value, err = v.valueAt(c.Key, c.Index); err != nil {
				return nil, 0, err
			}
		}
		page = append(page, c)
		bytes += changeSize(c)
	}
	complete = min(b.complete, upTo)
	if len(page) < len(b.next) {
		if b.next[len(page)].Index <= upTo {
			page = page[:n]
		}
		complete = min(complete, b.next[len(page)].Index-1)
	}
	b.next, b.after = b.next[len(page):], complete
	if len(b.next) == 0 {
		b.next = nil
	}
	return page, complete, nil
}

// valueAt returns the value that was written to a key at index.
func (v *historyView) valueAt(key []byte, index uint64) ([]byte, error) {
	txn := v.engine.bdb.NewTransactionAt(index, false)
	defer txn.Discard()
	value, version, err := v.engine.read(txn, key)
	if err == nil && version != index {
		err = badger.ErrKeyNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("reading the value of index %d: %w", index, err)
	}
	return value, nil
}

// enterHistory waits for one of the few slots for scans of the history, which read every table that
// has something newer.
func (db *DB) enterHistory(ctx context.Context) (leave func(), err error) {
	select {
	case db.scans <- struct{}{}:
		return func() { <-db.scans }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-db.closing.Done():
		return nil, ErrClosed
	}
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

// historyView reads at one index, upTo, and pins another: View.index is the pinned one.
type historyView struct {
	View
	upTo uint64
}

// history calls fn for every version of the keys with prefix that is above after and at most
// upTo, starting at stored key from (nil = the first). The item is valid during the call.
func (v *historyView) history(ctx context.Context, prefix, from []byte, after uint64, fn func(*badger.Item) error) error {
	// SinceTs skips whole tables without newer versions.
	it := v.engine.iterate(v.txn, badger.IteratorOptions{Prefix: prefix, AllVersions: true, SinceTs: after})
	defer it.Close()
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

// whole returns the changes in order.
func (w *window) whole() []Change {
	slices.SortFunc(w.changes, compareChanges)
	return w.changes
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
		_, version, err := v.engine.guard.Get(v.txn, prefix)
		if err == nil {
			return version > after || ranges.hides(prefix, version, v.index) && !ranges.hides(prefix, version, after), nil
		}
		if !errors.Is(err, badger.ErrKeyNotFound) {
			return false, err
		}
	}
	leave, err := db.enterHistory(ctx)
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
		it = v.engine.iterateKey(v.txn, prefix, o)
	} else {
		o.Prefix = prefix
		it = v.engine.iterate(v.txn, o)
	}
	defer it.Close()
	n := 0
	for it.Rewind(); it.Valid(); it.Next() {
		if it.Item().Version() > after {
			return true, nil
		}
		if n++; n%scanCheckEvery == 0 {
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
