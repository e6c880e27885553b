package watch

import (
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// watchIndex finds the watchers of a key: one map lookup for the key
// itself, and one for each distinct length of a watched prefix. The cost does
// not depend on the number of watchers of other keys.
type watchIndex struct {
	exact    map[string]*bucket
	prefixes map[string]*bucket
	lengths  []prefixLength // ordered
	count    int
	// ofNodes has the watchers whose target includes the nodes. They are in a bucket, too.
	ofNodes map[*watcher]struct{}
}

// bucket holds the watchers of one target.
type bucket struct {
	key      string
	watchers []*watcher
}

// prefixLength counts the buckets in prefixes with keys of one length.
type prefixLength struct{ length, buckets int }

func newWatchIndex() watchIndex {
	return watchIndex{exact: map[string]*bucket{}, prefixes: map[string]*bucket{}, ofNodes: map[*watcher]struct{}{}}
}

func (x *watchIndex) add(w *watcher) {
	m := x.prefixes
	if w.exact {
		m = x.exact
	}
	b, ok := m[string(w.stored)]
	if !ok {
		b = &bucket{key: string(w.stored)}
		m[b.key] = b
		if !w.exact {
			x.countLength(len(b.key), 1)
		}
	}
	w.bucket, w.pos = b, len(b.watchers)
	b.watchers = append(b.watchers, w)
	x.count++
	if w.nodes {
		x.ofNodes[w] = struct{}{}
	}
}

// remove removes a watcher; a second call does nothing.
func (x *watchIndex) remove(w *watcher) {
	b := w.bucket
	if b == nil {
		return
	}
	last := len(b.watchers) - 1
	b.watchers[w.pos] = b.watchers[last]
	b.watchers[w.pos].pos = w.pos
	b.watchers[last] = nil
	b.watchers = b.watchers[:last]
	w.bucket = nil
	x.count--
	delete(x.ofNodes, w)
	if last > 0 {
		return
	}
	if w.exact {
		delete(x.exact, b.key)
		return
	}
	delete(x.prefixes, b.key)
	x.countLength(len(b.key), -1)
}

func (x *watchIndex) countLength(length, by int) {
	i, found := slices.BinarySearchFunc(x.lengths, length, func(p prefixLength, l int) int { return p.length - l })
	if !found {
		x.lengths = slices.Insert(x.lengths, i, prefixLength{length: length})
	}
	x.lengths[i].buckets += by
	if x.lengths[i].buckets == 0 {
		x.lengths = slices.Delete(x.lengths, i, i+1)
	}
}

// notify wakes the watchers of a stored key.
func (x *watchIndex) notify(stored []byte, index uint64) {
	if len(x.ofNodes) > 0 && isOfNode(stored) {
		for w := range x.ofNodes {
			w.notify(index)
		}
	}
	if b, ok := x.exact[string(stored)]; ok {
		b.notify(index)
	}
	for _, p := range x.lengths {
		if p.length > len(stored) {
			return
		}
		if b, ok := x.prefixes[string(stored[:p.length])]; ok {
			b.notify(index)
		}
	}
}

// notifyPrefixes wakes the watchers that an entry's deletion of stored prefixes may affect.
func (x *watchIndex) notifyPrefixes(deleted keys.Prefixes, index uint64) {
	for _, b := range x.exact {
		if len(b.watchers) > 0 && deleted.Covers(b.watchers[0].stored) {
			b.notify(index)
		}
	}
	for _, b := range x.prefixes {
		if len(b.watchers) > 0 && deleted.Overlaps(b.watchers[0].stored) {
			b.notify(index)
		}
	}
}

func (b *bucket) notify(index uint64) {
	for _, w := range b.watchers {
		w.notify(index)
	}
}

// all returns a list of the watchers, so that the caller can remove some of them.
func (x *watchIndex) all() []*watcher {
	list := make([]*watcher, 0, x.count)
	for _, m := range []map[string]*bucket{x.exact, x.prefixes} {
		for _, b := range m {
			list = append(list, b.watchers...)
		}
	}
	return list
}
