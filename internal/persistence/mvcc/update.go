package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Update applies a run of entries. Each entry reads the state at its index minus one: the engine's
// at first-1, and the writes of earlier entries of the run. The state at first-1 never changes,
// even if the engine has later versions already. So applying an entry again reads and writes
// exactly the same.
//
// Only one Update may be open. Commit ends it.
type Update struct {
	db     *DB
	engine *engineDir
	view   *badger.Txn
	first  uint64
	tx     Tx
	cells  map[string]*cell
	slab   []cell
	// writes are the net effects of finished entries, in order of index, then key.
	writes []write
	// ranges are the prefixes that the entry at rangeAt, the last of the run, deleted.
	ranges  [][]byte
	rangeAt uint64
	keys    int64
	svcs    int64
	bytes   int64
	err     error
	// label is the newest label, once an entry of the run has read it.
	label *record.Label
}

// cell is an Update's cached state of one key.
type cell struct {
	key []byte
	// content and found are those after the last finished entry, if known.
	content
	known, found bool
	// written: an entry of this run wrote the key, so the view's value is old.
	written bool
	// tx is the number of the entry that last wrote the key. next and exists are its pending write,
	// which a rollback discards.
	tx     uint64
	next   content
	exists bool
}

// setState records the state of the key after the last finished entry.
func (c *cell) setState(record content, found bool) {
	c.content = record
	c.found = found
	c.known = true
}

// write is the net effect of one entry on one key.
type write struct {
	index uint64
	key   []byte
	content
	del bool
	// before is the record that is replaced or deleted, unless a range tombstone hides it.
	before content
	// label is that of the entry, for a deletion.
	label *record.Label
}

func (w *write) size() int64 { return int64(len(w.key) + w.content.size()) }

// inlineSize is size without a record that is written as a blob.
func (w *write) inlineSize() int64 {
	if w.blob != 0 {
		return int64(len(w.key))
	}
	return w.size()
}

// logSize returns the most that w adds to the log of a memtable, in bytes.
func (w *write) logSize() int64 {
	size := w.size() + perWrite
	if w.blob != 0 || w.before.blob != 0 {
		size += 2 * (int64(len(w.key)) + perWrite) // the keys of the two blobs
	}
	return size
}

// maxReusedCells bounds the cells that a large Update leaves allocated for the next one.
const maxReusedCells = 4096

// NewUpdate begins applying entries from index first on. They read the state at first-1, and fail
// with a CompactedError if that is below the floor. An Update does not hold the floor, which may
// rise to the index of AdvanceFloor at any time. So first must be above that, unless the caller
// keeps a View of first-1 open.
func (db *DB) NewUpdate(first uint64) *Update {
	u := &db.update
	u.reset()
	u.db, u.first = db, first
	eng, err := db.acquire()
	if err != nil {
		u.err = err
		return u
	}
	u.engine = eng
	if err := eng.damageErr(); err != nil {
		u.Fail(err)
	}
	base := first - min(first, 1)
	if floor := eng.floor.Load(); base < floor {
		// Some versions that these entries read were dropped, so applying them would diverge.
		u.Fail(fmt.Errorf("applying entry %d: %w", first, &CompactedError{Oldest: floor}))
	}
	u.view = eng.bdb.NewTransactionAt(base, false)
	return u
}

func (u *Update) reset() {
	if u.cells == nil || len(u.cells) > maxReusedCells {
		u.cells = make(map[string]*cell, 64)
		u.slab = nil
	} else {
		clear(u.cells)
	}
	clear(u.slab)
	u.slab = u.slab[:0]
	if cap(u.writes) > maxReusedCells {
		u.writes = nil
	}
	clear(u.writes)
	u.writes = u.writes[:0]
	u.tx.prefixes.reset()
	u.tx = Tx{u: u, touched: u.tx.touched[:0], prefixes: u.tx.prefixes}
	u.engine, u.view, u.err = nil, nil, nil
	u.keys, u.svcs, u.bytes = 0, 0, 0
	u.ranges, u.rangeAt = nil, 0
	u.label = nil
}

// At begins the next entry. Indexes must not decrease. The Tx of the entry before must not be used
// any more.
func (u *Update) At(index uint64) *Tx {
	u.tx.finish()
	if index < max(u.tx.index, u.first) {
		u.Fail(fmt.Errorf("applying entry %d after %d", index, max(u.tx.index, u.first)))
	}
	if u.rangeAt > 0 {
		u.Fail(fmt.Errorf("applying entry %d in one run with %d, which must be its last", index, u.rangeAt))
	}
	u.tx.index = index
	u.tx.number++
	return &u.tx
}

// Full reports whether the entries so far must be committed before another is applied: they have
// written much, or the last has left a range tombstone, which later ones must find in the engine.
// The state does not depend on how entries are divided into runs.
func (u *Update) Full() bool {
	u.tx.finish()
	return u.bytes >= writeBytes || u.rangeAt > 0
}

// Fail makes Commit write nothing and return err, unless there was an error before.
func (u *Update) Fail(err error) {
	if u.err == nil {
		u.err = err
	}
}

// cell returns the cell of key, nil if there is none.
func (u *Update) cell(key []byte) *cell { return u.cells[string(key)] }

// newCell creates the cell of key. Cells are in slabs that are never moved. The next Update reuses
// the last slab, so slabs grow until one is enough.
func (u *Update) newCell(key []byte) *cell {
	if len(u.slab) == cap(u.slab) {
		u.slab = make([]cell, 0, min(max(2*cap(u.slab), 64), maxReusedCells))
	}
	u.slab = append(u.slab, cell{})
	c := &u.slab[len(u.slab)-1]
	name := string(key)
	c.key = []byte(name)
	u.cells[name] = c
	return c
}

// load reads a cell, from the view if necessary. If it has just read the complete record it returns
// it.
func (u *Update) load(c *cell) (record []byte, err error) {
	if c.known {
		return nil, nil
	}
	if u.err != nil {
		return nil, u.err
	}
	state, hit := u.engine.cache.get(c.key, u.view.ReadTs())
	if !hit {
		state, record, err = u.engine.fetch(u.view, c.key)
	}
	if err != nil {
		u.Fail(err)
		return nil, err
	}
	c.setState(state.content, state.found)
	return record, nil
}

// Commit writes the entries' changes and publishes last, which must not be below the last entry's
// index. It returns the changes in order of index, then key. Nothing is durable yet; the Raft log
// is. After an error the engine may have any part of the run, so the process must end; the next
// start applies the entries again.
func (u *Update) Commit(last uint64) ([]history.Change, error) {
	return u.CommitWith(last, func([]history.Change) error { return nil })
}

// CommitWith is Commit, and calls derive with the changes before it publishes them. So data that is
// derived from the changes is never older than a view.
func (u *Update) CommitWith(last uint64, derive func([]history.Change) error) ([]history.Change, error) {
	begin := time.Now()
	u.tx.finish()
	if u.engine == nil {
		return nil, u.err
	}
	defer u.engine.release()
	defer u.engine.guard.Discard(u.view)
	if last < u.tx.index {
		u.Fail(fmt.Errorf("committing up to %d after entry %d", last, u.tx.index))
	}
	if u.err != nil {
		return nil, fmt.Errorf("applying entries: %w", u.err)
	}
	if len(u.writes) > 0 {
		u.engine.newestWrite.Store(max(u.engine.newestWrite.Load(), u.writes[len(u.writes)-1].index))
		if err := u.write(); err != nil {
			u.engine.cache.reset(last) // any part of the run may have been written
			return nil, fmt.Errorf("committing entries up to %d: %w", last, err)
		}
	}
	u.db.written.bytes.Add(u.bytes)
	u.db.written.versions.Add(int64(len(u.writes)))
	for i := range u.writes {
		w := &u.writes[i]
		u.engine.hot.add(w.key, w.index, w.inlineSize())
	}
	u.engine.keys.Add(u.keys)
	u.engine.services.Add(u.svcs)
	if u.rangeAt > 0 {
		u.engine.cache.reset(last) // the cache may have keys with the prefixes
	} else {
		u.engine.cache.commit(u.writes, u.first, last)
	}
	u.engine.gaps.wrote(u.writes, u.rangeAt, u.ranges)
	if u.rangeAt > 0 {
		// A sweeper that is awake may count the deleted keys before the run is published. The gaps
		// must be up to date by then, or it misses the keys that the run wrote into them.
		u.engine.addRanges(u.rangeAt, u.ranges)
	}
	changes := u.changes()
	u.db.metrics.committed(begin, changes)
	if err := derive(changes); err != nil {
		return nil, fmt.Errorf("committing entries up to %d: %w", last, err)
	}
	u.db.history.Drop(u.label.GetDroppedAt())
	queueFull := u.db.history.Add(u.forHistory(), last)
	u.db.Publish(last)
	if u.rangeAt > 0 {
		u.db.wakeSweeper()
	}
	if queueFull {
		_ = u.db.history.Wait(context.Background(), last) // after Close the next Update fails
	}
	return changes, nil
}

const (
	// writeBytes is how much is given to Badger at once, in bytes.
	writeBytes = 8 << 20
	// keptBytes bounds the values of large records that Commit returns, in bytes.
	keptBytes = 16 << 20
)

// write puts all writes into Badger.
func (u *Update) write() error {
	kept := 0
	for writes := u.writes; len(writes) > 0; {
		n, size := 0, int64(0)
		for ; n < len(writes) && size < writeBytes; n++ {
			size += writes[n].logSize()
		}
		if err := u.db.space.wait(u.db, u.engine, size); err != nil {
			return err
		}
		if err := u.writeSome(writes[:n], &kept); err != nil {
			return err
		}
		writes = writes[n:]
	}
	return nil
}

// writeSome writes a part. Large records are completed here, and kept for watches while kept, their
// total size, is within keptBytes.
func (u *Update) writeSome(writes []write, kept *int) error {
	batch := u.engine.bdb.NewManagedWriteBatch()
	defer batch.Cancel()
	entries := make([]badger.Entry, len(writes))
	for i := range writes {
		w, e := &writes[i], &entries[i]
		if w.before.blob != 0 {
			if err := batch.DeleteAt(blobKey(w.key, w.before.blob), w.index); err != nil {
				return err
			}
		}
		// Badger copies key and value into its log and memtable before Flush returns.
		if w.del {
			if err := batch.DeleteAt(w.key, w.index); err != nil {
				return err
			}
			continue
		}
		value, err := u.complete(w.key, w.content)
		if err != nil {
			return err
		}
		if w.omitted > 0 && *kept+len(value) <= keptBytes {
			*kept += len(value)
			w.value, w.omitted = value, 0
		}
		e.Key, e.Value = w.key, value
		if w.blob != 0 {
			if err := batch.SetEntryAt(badger.NewEntry(blobKey(w.key, w.blob), value), w.index); err != nil {
				return err
			}
			e = newStub(w.key, value)
		}
		if err := batch.SetEntryAt(e, w.index); err != nil {
			return err
		}
	}
	return batch.Flush()
}

func (u *Update) changes() []history.Change {
	changes := make([]history.Change, len(u.writes), len(u.writes)+len(u.ranges))
	first := len(u.writes) // of the entry that has left range tombstones
	for i, w := range u.writes {
		changes[i] = history.Change{Index: w.index, Key: w.key, Deleted: w.del, Large: w.omitted > 0, Label: w.label}
		if w.omitted == 0 {
			changes[i].Value = w.value
		}
		if w.index == u.rangeAt {
			first = min(first, i)
		}
	}
	for _, prefix := range u.ranges {
		changes = slices.Insert(changes, first, history.Change{Index: u.rangeAt, Key: keys.KVKey(prefix), Deleted: true, Prefix: true})
	}
	return changes
}

// get reads one key of a Badger view. The caller may keep the value.
func (eng *engineDir) get(view *badger.Txn, key []byte) (badgerfiles.Item, bool, error) {
	item, err := eng.read(view, key)
	if errors.Is(err, badger.ErrKeyNotFound) {
		return item, false, nil
	}
	if err != nil {
		return item, false, fmt.Errorf("reading %q: %w", key, err)
	}
	return item, true, nil
}

func sortCells(cells []*cell) {
	slices.SortFunc(cells, func(a, b *cell) int { return bytes.Compare(a.key, b.key) })
}
