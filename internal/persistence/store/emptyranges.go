package store

import (
	"bytes"
	"slices"
	"sort"
	"sync"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// emptyRanges caches ranges of stored keys in which no key exists, such as the head of a queue or a
// deleted prefix, so that scans do not step over the same tombstones again and again. Scans add the
// ranges that they find, and the state machine removes the keys that it writes. A scan has read an
// older state, so its range is checked against the keys written since. Forgetting a range is always
// safe.
type emptyRanges struct {
	mu   sync.RWMutex
	list []emptyRange // in order; they do not overlap
	// puts is a ring of the newest keys written: a scan that adds a range has read an older state.
	puts []putKey
	next int
	// known is the index after which puts has every written key.
	known uint64
}

// emptyRange is from..to, to exclusive. It has no key at any index from since on.
type emptyRange struct {
	from, to []byte
	since    uint64
}

type putKey struct {
	index uint64
	key   []byte
}

const (
	maxEmptyRanges = 1024
	maxPuts        = 4096
)

// at returns the end of the range that contains key at an index; nil if there is none.
func (e *emptyRanges) at(key []byte, index uint64) []byte {
	e.mu.RLock()
	defer e.mu.RUnlock()
	i := e.after(key) - 1
	if i < 0 || e.list[i].since > index || bytes.Compare(key, e.list[i].to) >= 0 {
		return nil
	}
	return e.list[i].to
}

// after returns the position of the first range that begins after key.
func (e *emptyRanges) after(key []byte) int {
	return sort.Search(len(e.list), func(i int) bool { return bytes.Compare(e.list[i].from, key) > 0 })
}

// note records that a reader found no key in from..to at an index.
func (e *emptyRanges) note(from, to []byte, index uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.addChecked(from, to, index)
}

// addChecked adds a range that ends before the first key in it that was written after index. During
// a replay index is older than the state that readers see.
func (e *emptyRanges) addChecked(from, to []byte, index uint64) {
	if index < e.known {
		return
	}
	for _, p := range e.puts {
		if p.index > index && bytes.Compare(from, p.key) <= 0 && bytes.Compare(p.key, to) < 0 {
			to = p.key
		}
	}
	if bytes.Compare(from, to) < 0 {
		e.add(emptyRange{bytes.Clone(from), bytes.Clone(to), index})
	}
}

// add adds a range, merged with those that it overlaps.
func (e *emptyRanges) add(r emptyRange) {
	first := e.after(r.from)
	if first > 0 && bytes.Compare(e.list[first-1].to, r.from) >= 0 {
		first--
	}
	last := first
	for ; last < len(e.list) && bytes.Compare(e.list[last].from, r.to) <= 0; last++ {
		other := e.list[last]
		r.since = max(r.since, other.since)
		if bytes.Compare(other.from, r.from) < 0 {
			r.from = other.from
		}
		if bytes.Compare(other.to, r.to) > 0 {
			r.to = other.to
		}
	}
	if len(e.list)-(last-first) >= maxEmptyRanges {
		e.list = nil // the cache is full; scans find the ranges again
		first, last = 0, 0
	}
	e.list = slices.Replace(e.list, first, last, r)
}

// wrote adds deleted prefixes, and removes the keys that were written, in order of index, before
// they are published.
func (e *emptyRanges) wrote(writes Writes, index uint64, deleted [][]byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, prefix := range deleted {
		stored := keys.KVKey(prefix)
		e.addChecked(stored, keys.PrefixEnd(stored), index)
	}
	for i := range writes.Len() {
		if w := writes.At(i); !w.Deleted {
			e.put(w.Key, w.Index)
		}
	}
}

func (e *emptyRanges) put(key []byte, index uint64) {
	if len(e.puts) < maxPuts {
		e.puts = append(e.puts, putKey{index, key})
	} else {
		e.known = max(e.known, e.puts[e.next].index)
		e.puts[e.next] = putKey{index, key}
		e.next = (e.next + 1) % maxPuts
	}
	i := e.after(key) - 1
	if i < 0 || bytes.Compare(key, e.list[i].to) >= 0 {
		return
	}
	var left []emptyRange
	if r := e.list[i]; !bytes.Equal(r.from, key) {
		left = append(left, emptyRange{r.from, key, r.since})
	}
	if r := e.list[i]; len(e.list) < maxEmptyRanges {
		if from := append(bytes.Clone(key), 0); bytes.Compare(from, r.to) < 0 {
			left = append(left, emptyRange{from, r.to, r.since})
		}
	}
	e.list = slices.Replace(e.list, i, i+1, left...)
}
