package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

const (
	cacheEntries = 8192
	// cacheBytes holds several full batches: the state machine applies one while the next ones
	// arrive. A follower that lags further gets its entries from the log's files.
	cacheBytes = 8 << 20
)

// logCache keeps the newest entries in memory, for replication and for the
// state machine. Unlike raft.LogCache it is bounded in bytes too: 8192 values
// of 512 KiB would be 4 GiB. Beyond that bound it keeps entries without their data,
// so that asking for a term or a type does not read a large entry from the disk.
type logCache struct {
	mu      sync.RWMutex
	ring    [cacheEntries]raft.Log // copies: raft's own are embedded in futures, with their responses
	low     uint64                 // lowest cached index; low > high means empty
	high    uint64
	dropped uint64 // entries up to this index have no data
	bytes   int
}

func newLogCache() *logCache { return &logCache{low: 1} }

func (c *logCache) get(index uint64, into *raft.Log) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if index < c.low || index <= c.dropped || index > c.high {
		return false
	}
	*into = c.ring[index%cacheEntries]
	return true
}

// head returns the term and the type of an entry.
func (c *logCache) head(index uint64) (term uint64, kind raft.LogType, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if index < c.low || index > c.high {
		return 0, 0, false
	}
	l := &c.ring[index%cacheEntries]
	return l.Term, l.Type, true
}

// add appends entries that are in the store. Their indexes are consecutive.
func (c *logCache) add(logs []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		if l.Index != c.high+1 || c.low > c.high {
			c.resetLocked()
			c.low, c.high = l.Index, l.Index-1
		}
		if c.high-c.low+1 == cacheEntries {
			c.dropLocked()
		}
		c.high = l.Index
		c.ring[l.Index%cacheEntries] = *l
		c.bytes += Cost(l)
		c.trimLocked()
	}
}

// trimLocked drops the data of the oldest entries, down to cacheBytes or the newest entry.
func (c *logCache) trimLocked() {
	c.dropped = min(max(c.dropped, c.low-1), c.high-1) // either end may have been removed
	for c.bytes > cacheBytes && c.dropped+1 < c.high {
		c.dropped++
		slot := &c.ring[c.dropped%cacheEntries]
		c.bytes -= len(slot.Data)
		slot.Data = nil
	}
}

// Truncate drops the entries with indexes in [from, to], which are removed from the store.
func (c *logCache) Truncate(from, to uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.low > c.high || to < c.low || from > c.high {
		return
	}
	if from > c.low {
		for c.high >= from { // a conflicting suffix
			slot := &c.ring[c.high%cacheEntries]
			c.bytes -= Cost(slot)
			*slot = raft.Log{}
			c.high--
		}
		return
	}
	for c.low <= to && c.low <= c.high {
		c.dropLocked()
	}
}

func (c *logCache) dropLocked() {
	slot := &c.ring[c.low%cacheEntries]
	c.bytes -= Cost(slot)
	*slot = raft.Log{}
	c.low++
}

func (c *logCache) resetLocked() {
	for c.low <= c.high {
		c.dropLocked()
	}
	c.bytes = 0
}

// Cost returns the memory of an entry, in bytes.
func Cost(l *raft.Log) int { return len(l.Data) + len(l.Extensions) + 128 }
