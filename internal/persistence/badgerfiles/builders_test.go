package badgerfiles

import (
	"testing"

	"github.com/dgraph-io/ristretto/v2/z"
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
	trim(p)
	kept := 0
	for {
		a := p.Get(1024, "test")
		if a.Allocated() <= 1024 {
			break
		}
		if kept++; a.Allocated() > 2<<20 {
			t.Errorf("the pool keeps an allocator of %d bytes, and had smaller ones", a.Allocated())
		}
	}
	if kept > spareBuilders {
		t.Errorf("the pool keeps %d allocators", kept)
	}
}

func TestALargeBuilderIsReleased(t *testing.T) {
	p := builderPool(openWatched(t).DB)
	p.Return(z.NewAllocator(2*maxSpare, "test"))
	trim(p)
	a := p.Get(1024, "test")
	defer a.Release()
	if a.Allocated() > maxSpare {
		t.Errorf("the pool keeps an allocator of %d bytes", a.Allocated())
	}
}
