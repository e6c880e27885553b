package mvcc

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
)

const (
	// spanKeys bounds the keys of a span. After a new or deleted key, a scan reads all of them from
	// Badger again.
	spanKeys = 64
	// maxSpans bounds the number of spans. maxSpanBytes bounds their keys together with the
	// records, because a span is only fast while its records fit into the cache.
	maxSpans     = 1024
	maxSpanBytes = maxCacheBytes / 2
)

// span is a range from..to of stored keys, to exclusive. From index since on, the range has no
// other keys than these. A span is immutable once it is in spans.
type span struct {
	from, to []byte
	since    uint64
	keys     [][]byte // in order
	bytes    int      // the memory of the records in the cache
}

// lacks reports whether key is in the range, but not among the keys.
func (s *span) lacks(key []byte) bool {
	if bytes.Compare(key, s.from) < 0 || bytes.Compare(key, s.to) >= 0 {
		return false
	}
	_, found := slices.BinarySearchFunc(s.keys, key, bytes.Compare)
	return !found
}

// spans remembers the keys of ranges that have many old versions, so that a scan can take their
// records from the cache. Any span may be dropped. See "Skipping old versions" in DESIGN.md.
type spans struct {
	mu    sync.RWMutex
	list  []*span // in order; they do not overlap
	bytes int
}

// search returns the position of the first span that ends after key.
func (ss *spans) search(key []byte) int {
	return sort.Search(len(ss.list), func(i int) bool { return bytes.Compare(ss.list[i].to, key) > 0 })
}

// next returns the first span that ends after key; nil if there is none.
func (ss *spans) next(key []byte) *span {
	ss.mu.RLock()
	defer ss.mu.RUnlock()
	if i := ss.search(key); i < len(ss.list) {
		return ss.list[i]
	}
	return nil
}

// add adds a span, unless it overlaps with another or may lack a key that was written after its
// scan. Commit updates the gaps before the spans, so either add or wrote finds a concurrent write.
func (ss *spans) add(s *span, gs *gaps) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	i := ss.search(s.from)
	overlaps := i < len(ss.list) && bytes.Compare(ss.list[i].from, s.to) < 0
	if overlaps || gs.mayHaveWritten(s.since, s.lacks) {
		return
	}
	ss.list = slices.Insert(ss.list, i, s)
	ss.bytes += s.bytes
	for len(ss.list) > maxSpans || ss.bytes > maxSpanBytes {
		ss.remove(rand.IntN(len(ss.list)))
	}
}

// wrote drops the spans that lack a written key, before the writes are published.
func (ss *spans) wrote(writes []write) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for w := range writes {
		i := ss.search(writes[w].key)
		if i < len(ss.list) && ss.list[i].lacks(writes[w].key) {
			ss.remove(i)
		}
	}
}

// drop removes a span, if it is still there.
func (ss *spans) drop(s *span) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if i := slices.Index(ss.list, s); i >= 0 {
		ss.remove(i)
	}
}

func (ss *spans) remove(i int) {
	ss.bytes -= ss.list[i].bytes
	ss.list = slices.Delete(ss.list, i, i+1)
}
