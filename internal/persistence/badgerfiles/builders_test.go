package badgerfiles

import (
	"testing"

	"github.com/dgraph-io/ristretto/v2/z"
	"github.com/stretchr/testify/require"
)

// If this fails after an update of Badger, its pool has another name, or TrimBuilders is not needed
// any more.
func TestSpareBuildersAreReleased(t *testing.T) {
	p := builderPool(openWatched(t).DB)
	if p == nil {
		t.Fatal("badger.DB has no field allocPool of type *z.AllocatorPool")
	}
	for i := range 8 {
		p.Return(z.NewAllocator((i+1)<<20, "test"))
	}
	trim(p, 1<<20, false)
	kept := 0
	for {
		a := p.Get(1024, "test")
		if a.Allocated() <= 1024 {
			break
		}
		kept++
		if a.Allocated() > 2<<20 {
			t.Errorf("the pool keeps an allocator of %d bytes, and had smaller ones", a.Allocated())
		}
	}
	if kept > spareBuilders {
		t.Errorf("the pool keeps %d allocators", kept)
	}
}

func TestLargeBuildersAndThoseOfAnIdleEngineAreReleased(t *testing.T) {
	p := builderPool(openWatched(t).DB)
	for size, idle := range map[int]bool{2 * maxSpare: false, 1 << 20: true} {
		p.Return(z.NewAllocator(size, "test"))
		trim(p, 1<<20, idle)
		a := p.Get(1024, "test")
		if a.Allocated() > 1024 {
			t.Errorf("idle %v: the pool keeps an allocator of %d bytes", idle, a.Allocated())
		}
		a.Release()
	}
}

func TestASpareBuilderShrinksOnce(t *testing.T) {
	const size = 9 << 10
	p := z.NewAllocatorPool(8)
	defer p.Release()
	build := func(blocks int) (allocated int) {
		a := p.Get(16<<10, "test")
		defer trim(p, size, false)
		defer p.Return(a)
		for range blocks {
			a.Allocate(1 << 10)
		}
		return int(a.Allocated())
	}
	require.Equal(t, 16<<10, build(9))
	require.Equal(t, size, build(9))
	require.Equal(t, 3*size, build(20))
	require.Equal(t, 3*size, build(1))
}
