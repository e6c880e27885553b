package badgerfiles

import (
	"testing"

	"github.com/dgraph-io/ristretto/v2/z"
	"github.com/stretchr/testify/require"
)

func TestSpareBuildersAreReleased(t *testing.T) {
	bdb := openWatched(t).DB
	pool := *builderPool.of(bdb)
	trim := func(idle bool) (kept int) {
		for _, size := range []int{2 * spareBytes, spareBytes / 2, spareBytes / 2, spareBytes / 2} {
			pool.Return(z.NewAllocator(size, "test"))
		}
		TrimBuilders(bdb, idle)
		for range 8 {
			a := pool.Get(1024, "test")
			if a.Allocated() > 1024 {
				kept += int(a.Allocated())
			}
			a.Release()
		}
		return kept
	}
	require.Equal(t, spareBytes, trim(false))
	require.Zero(t, trim(true))
}
