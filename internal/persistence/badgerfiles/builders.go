package badgerfiles

import (
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
)

// TrimBuilders releases the unused memory for building tables that exceeds keep bytes. Badger has a
// pool of eight allocators, and each grows to the largest table that it has built. With large
// values the pool reaches 450 MB, and a node with 1 GiB fails when clients also fill its buffers.
//
// Badger has no option for that, so TrimBuilders takes allocators from the pool as a compaction
// does, and returns only some. bdb must stay open meanwhile.
func TrimBuilders(bdb *badger.DB, keep uint64) {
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
	for _, a := range unused {
		if a.Allocated() > keep {
			a.Release()
			continue
		}
		keep -= a.Allocated()
		pool.Return(a)
	}
}
