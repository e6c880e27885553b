package store

import (
	"bytes"
	"slices"
	"sort"
	"sync"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// gaps caches ranges of stored keys in which no key exists, such as the head of a queue or a
// deleted prefix, so that scans do not step over the same tombstones again and again. Scans add the
// gaps that they find, and the state machine removes the keys that it writes. A scan has read an
// older state, so its gap is checked against the keys written since. Forgetting a gap is always
// safe.
type gaps struct {
	mu   sync.RWMutex
	list []gap // in order; they do not overlap
	// puts is a ring of the newest keys written: a scan that adds a gap has read an older state.
	puts []putKey
	next int
	// known is the index after which puts has every written key.
	known uint64
}

// gap is a range from..to, to exclusive, that has no key at any index from since on.
type gap struct {
	from, to []byte
	since    uint64
}

type putKey struct {
	index uint64
	key   []byte
}

const (
	maxGaps = 1024
	maxPuts = 4096
)

// at returns the end of the gap that contains key at an index; nil if there is none.
func (gs *gaps) at(key []byte, index uint64) []byte {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	i := gs.after(key) - 1
	if i < 0 || gs.list[i].since > index || bytes.Compare(key, gs.list[i].to) >= 0 {
		return nil
	}
	return gs.list[i].to
}

// after returns the position of the first gap that begins after key.
func (gs *gaps) after(key []byte) int {
	return sort.Search(len(gs.list), func(i int) bool { return bytes.Compare(gs.list[i].from, key) > 0 })
}

// note records that a reader found no key in from..to at an index.
func (gs *gaps) note(from, to []byte, index uint64) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.addChecked(from, to, index)
}

// addChecked adds a gap that ends before the first key in it that was written after index. During a
// replay index is older than the state that readers see.
func (gs *gaps) addChecked(from, to []byte, index uint64) {
	if index < gs.known {
		return
	}
	for _, p := range gs.puts {
		if p.index > index && bytes.Compare(from, p.key) <= 0 && bytes.Compare(p.key, to) < 0 {
			to = p.key
		}
	}
	if bytes.Compare(from, to) < 0 {
		gs.add(gap{bytes.Clone(from), bytes.Clone(to), index})
	}
}

// add adds a gap, merged with those that it overlaps.
func (gs *gaps) add(g gap) {
	first := gs.after(g.from)
	if first > 0 && bytes.Compare(gs.list[first-1].to, g.from) >= 0 {
		first--
	}
	last := first
	for ; last < len(gs.list) && bytes.Compare(gs.list[last].from, g.to) <= 0; last++ {
		other := gs.list[last]
		g.since = max(g.since, other.since)
		if bytes.Compare(other.from, g.from) < 0 {
			g.from = other.from
		}
		if bytes.Compare(other.to, g.to) > 0 {
			g.to = other.to
		}
	}
	if len(gs.list)-(last-first) >= maxGaps {
		gs.list = nil // the cache is full; scans find the gaps again
		first, last = 0, 0
	}
	gs.list = slices.Replace(gs.list, first, last, g)
}

// wrote adds deleted prefixes, and removes the keys that were written, in order of index, before
// they are published.
func (gs *gaps) wrote(writes Writes, index uint64, deleted [][]byte) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	for _, prefix := range deleted {
		stored := keys.KVKey(prefix)
		gs.addChecked(stored, keys.PrefixEnd(stored), index)
	}
	for i := range writes.Len() {
		if w := writes.At(i); !w.Deleted {
			gs.put(w.Key, w.Index)
		}
	}
}

func (gs *gaps) put(key []byte, index uint64) {
	if len(gs.puts) < maxPuts {
		gs.puts = append(gs.puts, putKey{index, key})
	} else {
		gs.known = max(gs.known, gs.puts[gs.next].index)
		gs.puts[gs.next] = putKey{index, key}
		gs.next = (gs.next + 1) % maxPuts
	}
	i := gs.after(key) - 1
	if i < 0 || bytes.Compare(key, gs.list[i].to) >= 0 {
		return
	}
	var left []gap
	if g := gs.list[i]; !bytes.Equal(g.from, key) {
		left = append(left, gap{g.from, key, g.since})
	}
	if g := gs.list[i]; len(gs.list) < maxGaps {
		if from := append(bytes.Clone(key), 0); bytes.Compare(from, g.to) < 0 {
			left = append(left, gap{from, g.to, g.since})
		}
	}
	gs.list = slices.Replace(gs.list, i, i+1, left...)
}
