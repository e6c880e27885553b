package mvcc

import (
	"bytes"
	"slices"
	"sort"
	"sync"
)

const (
	// maxRunsBytes bounds a runCache. Each run counts runOverhead, which bounds their number, and
	// covers their spans unless the keys have kilobytes. With the longest keys these add 8 MiB.
	maxRunsBytes = 4 << 20
	runOverhead  = 4 << 10
	// runKeys is the most keys that one fill reads. A run has up to three times as many entries.
	runKeys = 256
	// fillShare is the part of the cache that one fill reads at most.
	fillShare = 32
	// maxUnread is the number of writes after which a run that no list has read is dropped.
	maxUnread = 1 << 16
)

// detail is what a run knows about the keys that no commit has written since it began.
type detail int

const (
	nothing detail = iota
	names          // which keys exist, and their versions
	records
)

// span is the stored keys from..to, to exclusive. Its bytes never change.
type span struct{ from, to []byte }

func (s span) contains(part span) bool {
	return bytes.Compare(s.from, part.from) <= 0 && bytes.Compare(part.to, s.to) <= 0
}

// run is a range of users' keys that has an entry for each key that was written after index since,
// also if it was deleted. Unless it knows nothing, it has one for each other existing key, too.
type run struct {
	span
	since   uint64
	knows   detail
	entries []cacheEntry // in the order of their keys
	// bytes is the memory of the entries. spare counts those for which isSpare is true.
	bytes, spare int
	// used is the number of the last list that has read or registered the run, and missed that of
	// the last one that wanted more than it knows. unread counts the writes after a read.
	used, missed uint64
	unread       int
}

// isSpare reports whether only readers that are older than an entry need it.
func (r *run) isSpare(e cacheEntry) bool { return r.knows == nothing || !e.found() }

// search returns the position of the first entry that is not below key.
func (r *run) search(key []byte) (position int, found bool) {
	return slices.BinarySearchFunc(r.entries, key, func(e cacheEntry, key []byte) int {
		own, _ := e.decode()
		return bytes.Compare(own, key)
	})
}

// runCache has ranges of users' keys, so that lists need not step over old versions in Badger.
// See "The cache of lists" in internal/persistence/DESIGN.md.
type runCache struct {
	mu     sync.Mutex
	runs   []*run // in order; they do not overlap
	bytes  int
	newest uint64 // the index of the last commit
	lists  uint64 // the number of the last list

	maxBytes, keys int // maxRunsBytes and runKeys, except in tests
}

// reset drops all runs, because any key may have changed up to index.
func (c *runCache) reset(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runs, c.bytes, c.newest = nil, 0, index
}

// beginList returns the number of a new list. These numbers are the clock of the cache.
func (c *runCache) beginList() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lists++
	return c.lists
}

// find returns the position of the first run that ends after key, and whether it contains key.
func (c *runCache) find(key []byte) (position int, found bool) {
	i := sort.Search(len(c.runs), func(i int) bool { return bytes.Compare(c.runs[i].to, key) > 0 })
	return i, i < len(c.runs) && bytes.Compare(c.runs[i].from, key) <= 0
}

// listing is a reader of the cache.
type listing struct {
	number, index uint64
	needs         detail
}

// source is how a list must read a range.
type source int

const (
	fromRun      source = iota
	fromDisk            // a run has the range, but is of no use to the list
	fillFirst           // scan Badger, call fill, and try again
	fromDiskOnce        // no run has the range: scan Badger, and call register
)

// read tells a list how to read s up to the key to. For fromRun it also returns the entries, at
// most as many as buffer holds.
func (c *runCache) read(l listing, s span, buffer []cacheEntry) (_ source, to []byte, entries []cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, found := c.find(s.from)
	if !found {
		return fromDiskOnce, c.clipToGap(s, i).to, nil
	}
	r := c.runs[i]
	to = lower(r.to, s.to)
	switch {
	case l.index < r.since:
		return fromDisk, to, nil
	case r.knows >= l.needs:
		r.used, r.unread = max(r.used, l.number), 0
		first, _ := r.search(s.from)
		last, _ := r.search(to)
		n := copy(buffer, r.entries[first:last])
		if first+n < last {
			to, _ = r.entries[first+n].decode()
		}
		return fromRun, to, buffer[:n]
	case r.missed != l.number && c.makeSpace(r):
		return fillFirst, to, nil
	}
	r.missed = l.number
	return fromDisk, to, nil
}

// clipToGap ends s where the run at position next begins.
func (c *runCache) clipToGap(s span, next int) span {
	if next < len(c.runs) {
		s.to = lower(s.to, c.runs[next].from)
	}
	return s
}

func lower(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return a
	}
	return b
}

// register makes commits record their writes in a range that a list has read from Badger, so that
// the next list can fill it.
func (c *runCache) register(l listing, s span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shrink(c.maxBytes - runOverhead)
	i, found := c.find(s.from)
	if found {
		return
	}
	s = c.clipToGap(s, i)
	if i > 0 && c.runs[i-1].knows == nothing && c.runs[i-1].used == l.number { // a list has many scans
		c.runs[i-1].to, c.runs[i-1].since = s.to, c.newest
		return
	}
	c.runs = slices.Insert(c.runs, i, &run{span: s, since: c.newest, used: l.number, missed: l.number})
	c.bytes += runOverhead
}

// fill adds the entries of all keys in s, which a list has read from Badger. It does nothing unless
// a run has recorded the writes after the list's index.
func (c *runCache) fill(l listing, s span, scanned []cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, found := c.find(s.from)
	if !found || l.index < c.runs[i].since || c.runs[i].knows >= l.needs {
		return
	}
	if c.split(i, s.from) {
		i++
	}
	c.split(i, s.to)
	r := c.runs[i]
	merged := &run{entries: scanned}
	end, _ := merged.search(r.to)
	merged.entries = slices.Delete(scanned, end, len(scanned))
	for _, e := range r.entries {
		if key, state := e.decode(); state.since > l.index {
			merged.put(key, e)
		}
	}
	r.since, r.knows, r.used, r.unread = l.index, l.needs, max(r.used, l.number), 0
	c.setEntries(r, merged.entries)
	c.join(i)
	c.shrink(c.maxBytes)
}

// put adds the entry of a key, and returns the one that it replaces, or nil.
func (r *run) put(key []byte, e cacheEntry) (old cacheEntry) {
	at, exists := r.search(key)
	if exists {
		old, r.entries[at] = r.entries[at], e
	} else {
		r.entries = slices.Insert(r.entries, at, e)
	}
	return old
}

// commit records the writes of the entries up to last.
func (c *runCache) commit(writes []write, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newest = last
	for i := 0; i < len(writes) && len(c.runs) > 0; i++ {
		if at, found := c.find(writes[i].key); found {
			c.record(at, &writes[i])
		}
	}
}

// record applies a write to the run at position i.
func (c *runCache) record(i int, w *write) {
	r := c.runs[i]
	e := newCacheEntry(w.key, w.state())
	c.count(r, e, 1)
	if old := r.put(w.key, e); old != nil {
		c.count(r, old, -1)
	}
	r.unread++
	switch {
	case r.unread > maxUnread:
		c.drop(i)
	case r.spare > c.keys:
		c.forget(r)
		c.join(i)
	case len(r.entries) > 3*c.keys:
		middle, _ := r.entries[len(r.entries)/2].decode()
		c.split(i, middle)
	}
	c.shrink(c.maxBytes)
}

// count adds an entry to the sums, or subtracts it if sign is -1.
func (c *runCache) count(r *run, e cacheEntry, sign int) {
	r.bytes += sign * e.memory()
	c.bytes += sign * e.memory()
	if r.isSpare(e) {
		r.spare += sign
	}
}

func (c *runCache) setEntries(r *run, entries []cacheEntry) {
	c.bytes -= r.bytes
	r.entries, r.bytes, r.spare = entries, 0, 0
	for _, e := range entries {
		c.count(r, e, 1)
	}
}

// forget removes the older half of the spare entries. Lists in progress may need the newer half.
func (c *runCache) forget(r *run) {
	versions := make([]uint64, 0, r.spare)
	for _, e := range r.entries {
		if _, state := e.decode(); r.isSpare(e) {
			versions = append(versions, state.since)
		}
	}
	slices.Sort(versions)
	r.since = max(r.since, versions[len(versions)/2])
	c.setEntries(r, slices.DeleteFunc(r.entries, func(e cacheEntry) bool {
		_, state := e.decode()
		return r.isSpare(e) && state.since <= r.since
	}))
}

// split divides the run at position i before a key, if both parts then have a range.
func (c *runCache) split(i int, key []byte) bool {
	left := c.runs[i]
	if bytes.Compare(key, left.from) <= 0 || bytes.Compare(key, left.to) >= 0 {
		return false
	}
	at, _ := left.search(key)
	right := *left
	right.from, right.bytes = bytes.Clone(key), 0
	left.to = right.from
	c.setEntries(&right, slices.Clone(left.entries[at:]))
	c.setEntries(left, slices.Clone(left.entries[:at]))
	c.runs = slices.Insert(c.runs, i+1, &right)
	c.bytes += runOverhead
	return true
}

// join unites the run at position i with the one before, if they are alike and small. Otherwise a
// queue would leave a trail of runs without keys.
func (c *runCache) join(i int) {
	if i == 0 {
		return
	}
	left, r := c.runs[i-1], c.runs[i]
	if left.knows != r.knows || !bytes.Equal(left.to, r.from) || len(left.entries)+len(r.entries) > 2*c.keys {
		return
	}
	r.from, r.since, r.used = left.from, max(left.since, r.since), max(left.used, r.used)
	c.setEntries(r, slices.Concat(left.entries, r.entries))
	c.drop(i - 1)
}

func (c *runCache) drop(i int) {
	c.bytes -= c.runs[i].bytes + runOverhead
	c.runs = slices.Delete(c.runs, i, i+1)
}

// shrink evicts runs until the cache has at most limit bytes.
func (c *runCache) shrink(limit int) {
	for c.bytes > limit && len(c.runs) > 0 {
		c.drop(c.victim(nil))
	}
}

// makeSpace evicts runs so that a fill of r fits, and reports whether it does. It keeps the filled
// runs that were read after the last miss of r, because lists need those more often.
func (c *runCache) makeSpace(r *run) bool {
	for c.bytes > c.maxBytes-2*c.maxBytes/fillShare {
		i := c.victim(r)
		if i < 0 || (c.runs[i].knows != nothing && c.runs[i].used >= r.missed) {
			return false
		}
		c.drop(i)
	}
	return true
}

// victim returns the position of the run to evict, or -1: the least recently used one of those
// that know nothing, or else of all.
func (c *runCache) victim(except *run) int {
	const filled = 1 << 63
	best, lowest := -1, uint64(0)
	for i, r := range c.runs {
		rank := r.used
		if r.knows != nothing {
			rank += filled
		}
		if r != except && (best < 0 || rank < lowest) {
			best, lowest = i, rank
		}
	}
	return best
}
