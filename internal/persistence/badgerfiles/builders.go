package badgerfiles

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
)

// spareBuilders is how many allocators TrimBuilders keeps: one for a flush and one for a part of a
// compaction. It keeps none of more than maxSpare bytes. A compaction within level zero builds one
// table of all its inputs, and its allocator may have 256 MiB.
const (
	spareBuilders = 2
	maxSpare      = 32 << 20
)

// TrimBuilders releases memory that Badger keeps for building tables. Badger uses a pool of eight
// allocators in turn, and each grows to the largest table that it had: with values of 512 KiB,
// which take three times their size there, to 56 MiB. So the pool kept 450 MB while tables were
// built. Badger has no option for that and no access to the pool, so it is found by its field name.
// An idle engine keeps none. bdb must stay open meanwhile.
func TrimBuilders(bdb *badger.DB, idle bool) {
	if p := builderPool(bdb); p != nil {
		trim(p, flushBytes(bdb), idle)
	}
}

// builderPool returns Badger's pool; nil if this version of Badger has no field of that name.
func builderPool(bdb *badger.DB) *z.AllocatorPool {
	f := reflect.ValueOf(bdb).Elem().FieldByName("allocPool")
	if !f.IsValid() || f.Type() != reflect.TypeFor[*z.AllocatorPool]() {
		return nil
	}
	return (*z.AllocatorPool)(f.UnsafePointer())
}

// flushBytes returns the memory for building the table of a memtable with small values.
func flushBytes(bdb *badger.DB) int { return int(bdb.Opts().MemTableSize / 8 * 9) }

// trim keeps the unused allocators that are closest to size, unless all is set, and releases the
// others.
func trim(p *z.AllocatorPool, size int, all bool) {
	const fresh = 512 // bytes: the pool was empty
	var idle []*z.Allocator
	for {
		a := p.Get(fresh, "spare")
		if a.Allocated() <= fresh {
			a.Release()
			break
		}
		idle = append(idle, a)
	}
	distance := func(a *z.Allocator) int {
		excess := int(a.Allocated()) - size
		return max(excess, -excess)
	}
	slices.SortFunc(idle, func(a, b *z.Allocator) int { return cmp.Compare(distance(a), distance(b)) })
	for i, a := range idle {
		if !all && i < spareBuilders && a.Allocated() <= maxSpare {
			shrink(a, size)
			p.Return(a)
			continue
		}
		a.Release()
	}
}

// shrink replaces the buffers of a larger allocator by one of size bytes. Badger's buffers are
// powers of two, so a table of 8.1 MiB takes 16 or 24. An allocator that grows again keeps its
// buffers, because the values need them.
func shrink(a *z.Allocator, size int) {
	buffers := *allocatorBuffers.of(a)
	if int(a.Allocated()) <= size || len(buffers[0]) == size {
		return
	}
	a.TrimTo(0)
	buffers[0] = z.Calloc(size, a.Tag)
}

// PreventMerges keeps Badger from merging the tables of level zero that begin with prefix into one
// table of level zero. Badger does that when the next level is busy, and builds the result in
// memory: 768 MiB for a dozen tables of large values. Without the merge, writes wait once level
// zero is full. Badger has no option for this, but it merges only tables that are 10 s old. So the
// tables are dated into the future, and the caller must repeat the call within that time.
func (gd *Guard) PreventMerges(prefix []byte) {
	zero := gd.tree.Load().levels[0]
	zero.mu.Lock()
	defer zero.mu.Unlock()
	for _, t := range *zero.value {
		if bytes.HasPrefix(t.Smallest(), prefix) {
			t.CreatedAt = time.Now().Add(time.Hour)
		}
	}
}
