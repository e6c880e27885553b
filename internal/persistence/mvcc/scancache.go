package mvcc

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"time"
)

const (
	// maxCachedScans and maxCachedBytes bound a scanCache.
	maxCachedScans = 256
	maxCachedBytes = 64 << 20
	// scanLifetime is how long a scan stays in the cache after its last use.
	scanLifetime = 10 * time.Second
)

// historyScan is the result of one scan of the history: the changes of the keys with prefix after
// index after and up to complete, in order and without their values. Readers share it and do not
// modify it.
type historyScan struct {
	prefix          []byte
	after, complete uint64
	changes         []Change
	// bigNext is true if index complete+1 has more changes than a scan may remember.
	bigNext bool

	bytes int       // of the changes
	used  time.Time // guarded by the cache's lock
}

// serves reports whether the scan has the next changes for a reader that is complete up to after.
func (s *historyScan) serves(prefix []byte, after uint64) bool {
	within := s.after <= after && after < s.complete
	atBigIndex := s.bigNext && after == s.complete
	return (within || atBigIndex) && bytes.Equal(s.prefix, prefix)
}

// since returns the changes after an index.
func (s *historyScan) since(after uint64) []Change {
	first := sort.Search(len(s.changes), func(i int) bool { return s.changes[i].Index > after })
	return s.changes[first:]
}

// scanCache has the recent scans of one engine's history. The changes of a published index never
// change, so a scan stays valid as long as the history reaches back to its reader.
type scanCache struct {
	mu    sync.Mutex
	scans []*historyScan
}

// find returns a scan that serves a reader, or nil.
func (c *scanCache) find(prefix []byte, after uint64) *historyScan {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.scans {
		if s.serves(prefix, after) {
			s.used = time.Now()
			return s
		}
	}
	return nil
}

// add adds a scan. A full cache removes random scans: readers take turns, so the scan that was
// unused for the longest time is the next one that is needed.
func (c *scanCache) add(s *historyScan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.scans) >= maxCachedScans || (len(c.scans) > 0 && c.bytes()+s.bytes > maxCachedBytes) {
		i := rand.IntN(len(c.scans))
		c.scans = slices.Delete(c.scans, i, i+1)
	}
	s.used = time.Now()
	c.scans = append(c.scans, s)
}

// bytes returns the size of all scans. The caller holds mu.
func (c *scanCache) bytes() (total int) {
	for _, s := range c.scans {
		total += s.bytes
	}
	return total
}

// expire removes the scans that were not used for scanLifetime.
func (c *scanCache) expire(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scans = slices.DeleteFunc(c.scans, func(s *historyScan) bool { return now.Sub(s.used) >= scanLifetime })
}
