package badgerfiles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// Guard turns damage in the tables of an open engine into errors. Badger treats a block that it
// cannot read as the end of its table, and it verifies an index only when it opens the table.
//
//   - Reads use Get and Iterate, which return the errors that Badger discards.
//   - Indexes and bloom filters are verified copies in memory (secureIndexes).
//   - A compaction verifies its tables before it replaces them (verifyCompaction).
//   - Scrub finds damage in the tables that nothing reads.
type Guard struct {
	dir string // empty in memory
	key []byte
	// noted records damage durably.
	noted  func(error)
	damage atomic.Pointer[error]

	// tree is nil until Badger is open.
	tree atomic.Pointer[tree]

	// secured has, for each level, the list of tables that secureIndexes saw last. It changes while
	// securing is locked.
	secured  []atomic.Pointer[[]*table.Table]
	securing sync.Mutex

	// sums has the checksums of the whole files that running compactions have verified, by id.
	sums      map[uint64]uint32
	verifying sync.Mutex

	// released has the ids of the tables that ReleaseNewPages saw last.
	released  map[uint64]bool
	releasing sync.Mutex
}

// NewGuard returns the Guard of the engine in dir, which is empty for an engine in memory. key is
// the engine's encryption key. Each goroutine that finds damage calls noted with the first damage.
// When noted returns, the damage must be recorded.
func NewGuard(dir string, key []byte, noted func(error)) *Guard {
	return &Guard{dir: dir, key: key, noted: noted, sums: map[uint64]uint32{}}
}

// Opened is called when Badger is open, before the first read.
func (gd *Guard) Opened(bdb *badger.DB) error {
	tr := newTree(bdb)
	gd.secured = make([]atomic.Pointer[[]*table.Table], len(tr.levels))
	for i := range gd.secured {
		gd.secured[i].Store(new([]*table.Table))
	}
	gd.tree.Store(tr)
	return gd.secureIndexes()
}

// Closed is called when Badger is closed, if it is opened again later.
func (gd *Guard) Closed() { gd.tree.Store(nil) }

// Err returns the first damage that was reported; nil if there is none.
func (gd *Guard) Err() error {
	if err := gd.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// Report marks the engine as damaged if err is ErrCorrupt: all later reads fail. It returns err.
func (gd *Guard) Report(err error) error {
	if errors.Is(err, ErrCorrupt) {
		first := err // only this copy escapes to the heap
		gd.damage.CompareAndSwap(nil, &first)
		gd.noted(gd.Err())
	}
	return err
}

// recoverDamage converts a panic to an error. Badger parses a block before it verifies the
// checksum, so a damaged length causes a panic.
func (gd *Guard) recoverDamage(err *error) {
	switch p := recover(); p {
	case nil:
	case badger.ErrDiscardedTxn, badger.ErrDBClosed:
		*err = p.(error)
	default:
		*err = gd.Report(corrupt(gd.dir, fmt.Errorf("unreadable: %v", p)))
	}
}

// SafeBlockCache returns the size of the block cache with which Badger may open dir. That is the
// wanted size, unless compression was turned on later and plain tables remain. Badger would cache a
// plain block as a pointer into its file, and never verify it again.
func SafeBlockCache(dir string, wanted int64) (int64, error) {
	const holdsNothing = 1 // byte; Badger refuses to compress without a cache
	tables, err := manifestTables(dir)
	if err != nil {
		return 0, err
	}
	for _, t := range tables {
		if t.compression == options.None && t.keyID == 0 {
			return min(wanted, holdsNothing), nil
		}
	}
	return wanted, nil
}

// secureIndexes protects the indexes of all tables that are new since the last call. Badger reads
// an index from the memory map of the file, where one changed bit of the bloom filter hides a key.
func (gd *Guard) secureIndexes() error {
	if gd.dir == "" {
		return nil
	}
	for i, level := range gd.tree.Load().levels {
		level.mu.RLock()
		now := *level.value
		level.mu.RUnlock()
		// Badger changes a level by appending to its list, or by allocating a new one.
		before := *gd.secured[i].Load()
		if len(now) == len(before) && (len(now) == 0 || &now[0] == &before[0]) {
			continue
		}
		if err := gd.secureLevel(level, &gd.secured[i]); err != nil {
			return gd.Report(err)
		}
	}
	return nil
}

func (gd *Guard) secureLevel(level locked[[]*table.Table], secured *atomic.Pointer[[]*table.Table]) error {
	gd.securing.Lock()
	defer gd.securing.Unlock()
	known := map[*table.Table]bool{}
	for _, t := range *secured.Load() {
		known[t] = true
	}
	level.mu.RLock() // keeps the tables open
	defer level.mu.RUnlock()
	tables := *level.value
	for _, t := range tables {
		if known[t] {
			continue
		}
		if err := secureIndex(t); err != nil {
			return readError(t.Filename(), err)
		}
	}
	secured.Store(&tables)
	return nil
}

// maxFooter bounds the bytes after the index of a table: its checksum and two lengths.
const maxFooter = 32

// indexStart returns an offset in t that is at most maxFooter bytes before its index.
func indexStart(t *table.Table) int { return max(len(t.Data)-t.IndexSize()-maxFooter, 0) }

// secureIndex replaces the index in the memory map of t by a copy, and verifies the copy.
func secureIndex(t *table.Table) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recoverError(&err)
	if err := makePrivate(t.Fd, t.Data, indexStart(t)); err != nil {
		return err
	}
	_, err = readerOf(t, bytes.NewReader(t.Data)).storedIndex()
	return err
}

// verifyCompaction verifies the tables of the running compactions. Each part of a compaction calls
// it after it has read its keys, and before the new tables replace the old ones. A compaction
// cannot be cancelled, so it replaces its tables even after damage. The damage is recorded first,
// so that nothing reads the result.
func (gd *Guard) verifyCompaction() {
	if gd.Err() != nil {
		gd.noted(gd.Err()) // the goroutine that has found it may still be recording it
		return
	}
	var err error
	if tr := gd.tree.Load(); tr != nil {
		_ = gd.secureIndexes() // for readers that still use the old tables; it reports damage itself
		err = gd.verifyInputs(tr)
	} else {
		// Badger is still opening, and may need this compaction to finish.
		err = VerifyTables(context.Background(), gd.dir, gd.key, true, nil)
	}
	if err != nil && !errors.Is(err, ErrCorrupt) {
		err = corrupt(gd.dir, fmt.Errorf("a compaction has replaced tables that it could not verify: %w", err))
	}
	_ = gd.Report(err)
}

func (gd *Guard) verifyInputs(tr *tree) error {
	gd.verifying.Lock()
	defer gd.verifying.Unlock()
	ids := tr.compactionInputs()
	maps.DeleteFunc(gd.sums, func(id uint64, _ uint32) bool { return !slices.Contains(ids, id) })
	tables := tr.acquire(ids...)
	defer release(tables)
	for _, t := range tables {
		if err := gd.verifyInput(t); err != nil {
			return corrupt(t.Filename(), err)
		}
	}
	return nil
}

// verifyInput verifies t as Badger sees it. A compaction has up to five parts, and Badger does not
// tell which one ends last. So the first part verifies each block, and the others only check that
// the bytes are still the same, which is much faster.
func (gd *Guard) verifyInput(t *table.Table) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recoverError(&err)
	sum := crc32.Checksum(t.Data, y.CastagnoliCrcTable)
	if before, verified := gd.sums[t.ID()]; verified && before == sum {
		return nil
	}
	if err := readerOf(t, bytes.NewReader(t.Data)).verifyAll(func(int64) error { return nil }); err != nil {
		return err
	}
	gd.sums[t.ID()] = sum
	return nil
}

// Scrub verifies the file of one table, unless a compaction has replaced it. It calls throttle
// after each chunk with the bytes that it has read, and stops at its error. Badger must stay open
// meanwhile.
func (gd *Guard) Scrub(id uint64, throttle func(n int64) error) error {
	tables := gd.tree.Load().acquire(id)
	defer release(tables)
	if len(tables) == 0 {
		return nil
	}
	var stopped error
	err := readerOf(tables[0], tables[0].Fd).verifyAll(func(n int64) error {
		stopped = throttle(n)
		return stopped
	})
	if err == nil || stopped != nil {
		return err
	}
	return gd.Report(readError(tables[0].Filename(), err))
}

// readerOf returns a reader of an open table, whose bytes it reads from source.
func readerOf(t *table.Table, source io.ReaderAt) *tableReader {
	return &tableReader{
		source: source, size: t.Size(),
		compression: t.CompressionType(), dataKey: (*tableOptions.of(t)).DataKey.GetData(),
	}
}
