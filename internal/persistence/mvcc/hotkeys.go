package mvcc

import (
	"hash/maphash"
	"sync/atomic"
)

// Badger puts all versions of a key into one table, and builds a table in memory. While a slow
// reader holds the GC watermark back, the versions of one key therefore need a bound,
// History.KeyMemory. A large record counts only with its key, because it is stored as a blob. See
// "Hot keys" in internal/persistence/DESIGN.md.

const (
	// hotBuckets is the number of counters. Keys that share one are counted together.
	hotBuckets = 4096
	// blockSize is Badger's. A larger version takes three times its size in a table builder,
	// because the builder copies its block into one of twice the size. An inline record can exceed
	// a block together with its key.
	blockSize = 4 << 10
)

// hotKeys counts the builder memory of each key's versions, in steps of half of its bound.
type hotKeys struct {
	step    int64
	seed    maphash.Seed
	buckets [hotBuckets]hotBucket
	// due is the highest index after which a key has one step of versions, and overdue two steps.
	due, overdue atomic.Uint64
}

// hotBucket has one writer, the state machine.
type hotBucket struct {
	bytes int64 // in the current step
	// The indexes at which the last three steps ended.
	last, previous uint64
	overdue        atomic.Uint64
	// hot is the hash of the key that has completed the last step. Only this key is refused.
	hot atomic.Uint64
}

func (h *hotKeys) init(limit int64) {
	h.step = limit / 2
	h.seed = maphash.MakeSeed()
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
	b.overdue.Store(b.previous)
	h.overdue.Store(max(h.overdue.Load(), b.previous))
	h.due.Store(max(h.due.Load(), b.last))
	b.bytes = 0
	b.previous = b.last
	b.last = max(b.last, index)
}

// perVersion is the approximate overhead of a version in a table builder, in bytes.
const perVersion = 16

// NeededWatermark returns the index that the watermark should reach, so that no hot key is refused
// after its next step; 0 if the watermark is high enough. Any goroutine may call it.
func (db *DB) NeededWatermark() uint64 {
	eng := db.engine.Load()
	if due := eng.hot.due.Load(); due > eng.Watermark() {
		return due
	}
	return 0
}

// HotKeys returns a function that reports whether the versions of a stored key have reached
// History.KeyMemory, or nil if no key's have. Writes of such a key should be refused until the
// watermark has moved. Any goroutine may call both functions.
func (db *DB) HotKeys() func(key []byte) bool {
	eng := db.engine.Load()
	watermark := eng.Watermark()
	if eng.hot.overdue.Load() <= watermark {
		return nil
	}
	return func(key []byte) bool {
		b, hash := eng.hot.bucket(key)
		return b.overdue.Load() > watermark && b.hot.Load() == hash
	}
}
