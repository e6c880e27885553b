package changelog

import "sync"

const (
	// cacheBytes bounds one of the cache's two generations.
	cacheBytes = 12 << 20
	// itemBytes estimates the memory of a decoded item, besides its bytes in the block.
	itemBytes = 176
)

// cache has recently decoded blocks. A rollback looks up many neighboring keys in every segment,
// and would otherwise read the same blocks for each key. When the young generation is full it
// replaces the old one, so blocks that were not used meanwhile go.
type cache struct {
	mu         sync.Mutex
	young, old map[blockID]cachedBlock
	bytes      int // of young
}

type blockID struct {
	segment uint64
	offset  int64
	// sparse selects the block as a sparseBlock.
	sparse bool
}

type cachedBlock struct {
	items any
	bytes int
}

// get returns the items of a block; nil if they are not cached.
func (c *cache) get(id blockID) any {
	c.mu.Lock()
	young, old := c.young[id], c.old[id]
	c.mu.Unlock()
	if young.items == nil && old.items != nil {
		c.put(id, old)
		return old.items
	}
	return young.items
}

func (c *cache) put(id blockID, block cachedBlock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.young == nil || c.bytes > cacheBytes {
		c.old = c.young
		c.young = map[blockID]cachedBlock{}
		c.bytes = 0
	}
	c.young[id] = block
	c.bytes += block.bytes
}
