package mvcc

import (
	"bytes"
	"hash/maphash"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Badger puts all versions of a key into one table, and builds a table in memory. So the history of
// one key needs a bound of its own, History.KeyMemory. A large record counts only with its key,
// because it is stored as a blob. See "Hot keys" in DESIGN.md.
const (
	// hotBuckets is the number of counters. Keys that share one are counted together.
	hotBuckets = 4096
	// blockSize is Badger's. A larger version takes three times its size in a table builder,
	// because the builder copies its block into one of twice the size.
	blockSize = 4 << 10
)

// hotKeys counts the builder memory of each key's versions, in steps of half of its bound.
type hotKeys struct {
	step    int64
	seed    maphash.Seed
	buckets [hotBuckets]hotBucket
	// trim has the highest index after which a key has one step of versions: the floor should move
	// there. overdue is that index for two steps.
	trim    atomic.Pointer[hotKey]
	overdue atomic.Uint64
	// limiting is trim while the history rule would keep more; otherwise it is nil.
	limiting atomic.Pointer[hotKey]
}

// hotKey is a stored key whose versions before index must be dropped.
type hotKey struct {
	key   []byte
	index uint64
}

// hotBucket has one writer, the state machine.
type hotBucket struct {
	bytes int64 // in the current step
	// The indexes at which the last three steps ended.
	last, trim uint64
	overdue    atomic.Uint64
	// hot is the hash of the key that has completed the last step. Only this key is refused.
	hot atomic.Uint64
}

// init counts the tables that one key has made larger than others. Badger ends a table only between
// keys, so that key is the table's last.
func (h *hotKeys) init(limit int64, tables []badger.TableInfo) {
	h.step = limit / 2
	h.seed = maphash.MakeSeed()
	h.trim.Store(new(hotKey))
	for _, t := range tables {
		switch size := int64(t.UncompressedSize); {
		case t.Level == 0 || size <= 2*tableSize:
		case size >= h.step:
			h.raiseTrim(y.ParseKey(t.Right), t.MaxVersion)
		default:
			b, _ := h.bucket(y.ParseKey(t.Right))
			b.bytes += size
		}
	}
}

func (h *hotKeys) bucket(key []byte) (b *hotBucket, hash uint64) {
	hash = maphash.Bytes(h.seed, key)
	return &h.buckets[hash%hotBuckets], hash
}

// add counts a version of size bytes, with its key.
func (h *hotKeys) add(key []byte, index uint64, size int64) {
	if size > blockSize {
		size *= 3
	}
	b, hash := h.bucket(key)
	b.bytes += size + perVersion
	if b.bytes < h.step {
		return
	}
	b.hot.Store(hash)
	b.overdue.Store(b.trim)
	h.overdue.Store(max(h.overdue.Load(), b.trim))
	h.raiseTrim(key, b.last)
	b.bytes = 0
	b.trim = b.last
	b.last = max(b.last, index)
}

func (h *hotKeys) raiseTrim(key []byte, index uint64) {
	if index > h.trim.Load().index {
		h.trim.Store(&hotKey{key: bytes.Clone(key), index: index})
	}
}

// limitByHotKey returns the oldest index to keep: keep, or a later one if a hot key requires that.
// It logs each new limit.
func (db *DB) limitByHotKey(eng *engineDir, keep uint64) uint64 {
	hot := eng.hot.trim.Load()
	if hot.index <= keep {
		eng.hot.limiting.Store(nil)
		return keep
	}
	previous := eng.hot.limiting.Swap(hot)
	if previous != hot {
		db.log.Warn("shortening the history of all keys, because one record has too many versions: write it less often, or give the node more memory",
			"record", keys.Describe(hot.key), "oldest_index", hot.index, "limit_bytes", db.opts.History.KeyMemory)
	}
	return hot.index
}

// perVersion is the approximate overhead of a version in a table builder, in bytes.
const perVersion = 16

// NeededSnapshot returns the index that a snapshot must reach, so that the engine can drop the old
// versions of a hot key; 0 if there is no hot key. Any goroutine may call it.
func (db *DB) NeededSnapshot() uint64 { return db.engine.Load().hot.trim.Load().index }

// OverHistory returns a function that reports whether the history of a stored key has reached
// History.KeyMemory, or nil if no key's has. Writes of such a key should be refused until the floor
// has moved. Any goroutine may call both functions.
func (db *DB) OverHistory() func(key []byte) bool {
	eng := db.engine.Load()
	floor := eng.floor.Load()
	if eng.hot.overdue.Load() <= floor {
		return nil
	}
	return func(key []byte) bool {
		b, hash := eng.hot.bucket(key)
		return b.overdue.Load() > floor && b.hot.Load() == hash
	}
}
