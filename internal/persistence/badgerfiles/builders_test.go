package badgerfiles

import (
	"testing"

	"github.com/dgraph-io/ristretto/v2/z"
	"github.com/stretchr/testify/require"
)

func TestSpareBuildersAreReleased(t *testing.T) {
	bdb := openWatched(t).DB
	pool := *builderPool.of(bdb)
	for _, size := range []int{8 << 20, 2 << 20, 2 << 20, 1 << 20, 1 << 20} {
		pool.Return(z.NewAllocator(size, "test"))
	}
	TrimBuilders(bdb, 3<<20)
	var kept uint64
	for range 8 {
		a := pool.Get(1024, "test")
		if a.Allocated() > 1024 {
			kept += a.Allocated()
		}
		a.Release()
	}
	require.Positive(t, kept)
	require.LessOrEqual(t, kept, uint64(3<<20))
}
