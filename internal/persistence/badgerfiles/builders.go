package badgerfiles

import (
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
)

// spareBytes is the unused memory for building tables that a busy engine keeps. It is enough for a
// flush and one part of a compaction.
const spareBytes = 32 << 20

// TrimBuilders releases unused memory for building tables, all of it if the engine is idle. Badger
// has a pool of eight allocators, and each grows to the largest table that it has built. It frees
// them only slowly, so about 100 MB stay in the pool after heavy writes, also of small values.
//
// Badger has no option for that, so TrimBuilders takes allocators from the pool as a compaction
// does, and returns only some. The pool is safe for concurrent use. bdb must stay open meanwhile.
func TrimBuilders(bdb *badger.DB, idle bool) {
	const fresh = 512 // bytes; an empty pool creates an allocator of this size
	pool := *builderPool.of(bdb)
	var unused []*z.Allocator
	for {
		a := pool.Get(fresh, "spare")
		if a.Allocated() <= fresh {
			a.Release()
			break
		}
		unused = append(unused, a)
	}
	keep := uint64(spareBytes)
	for _, a := range unused {
		if idle || a.Allocated() > keep {
			a.Release()
			continue
		}
		keep -= a.Allocated()
		pool.Return(a)
	}
}
