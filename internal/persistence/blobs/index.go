package blobs

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// index has the position of each blob, and the list of the durable files. Its lock is never held
// during I/O.
type index struct {
	mu sync.RWMutex
	// blobs has no pointers, so Go's garbage collector does not scan it.
	blobs map[name]indexEntry
	files map[uint32]*file
	// listed is in the order of the files' numbers. A change replaces the slice.
	listed []*file

	recordBytes atomic.Int64 // the sum of RecordLen
}

type indexEntry struct {
	fileNumber uint32
	extent
}

// position says where a blob is.
type position struct {
	file *file
	extent
}

func newIndex() index { return index{blobs: map[name]indexEntry{}, files: map[uint32]*file{}} }

func (x *index) find(n name) (at position, found bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	e, found := x.blobs[n]
	return position{x.files[e.fileNumber], e.extent}, found
}

// add records that blobs are in f, and forgets their earlier positions.
func (x *index) add(f *file, entries ...entry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.files[f.number] = f
	for _, e := range entries {
		x.recordBytes.Add(int64(e.Extent.RecordLen) - int64(x.blobs[e.Name].RecordLen))
		x.blobs[e.Name] = indexEntry{f.number, e.Extent}
	}
}

func (x *index) remove(n name) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recordBytes.Add(-int64(x.blobs[n].RecordLen))
	delete(x.blobs, n)
}

// relist changes the list in one step, so that it is complete whenever it is stored. No position
// may be in a removed file.
func (x *index) relist(added, removed []*file) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, f := range removed {
		delete(x.files, f.number)
	}
	list := slices.DeleteFunc(slices.Concat(x.listed, added), func(f *file) bool { return slices.Contains(removed, f) })
	slices.SortFunc(list, func(a, b *file) int { return cmp.Compare(a.number, b.number) })
	x.listed = slices.Clip(list)
}

// listedFiles returns the durable files. The caller must not change the elements.
func (x *index) listedFiles() []*file {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.listed
}
