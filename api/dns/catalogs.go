package dns

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/raftstore"
)

const (
	// brief is how long reading a catalog may take for every change to be in the next answer.
	brief = time.Millisecond
	// pauseFactor: after a read that took d, a large catalog is not read again for pauseFactor*d. So a registry that
	// changes all the time takes a fifth of one processor at most.
	pauseFactor = 4
)

// catalogs has the newest catalog. A query reads it if there was a change since, so a node that gets no queries does
// nothing.
type catalogs struct {
	ctx         context.Context // of the server
	node        Node
	onlyPassing bool

	last    atomic.Pointer[known]
	reading sync.Mutex
}

// known is a catalog, and whether there is a newer one.
type known struct {
	*catalog
	changed atomic.Bool
	read    time.Time
	took    time.Duration
}

// newest returns the catalog of this node's state. If there are many services, and they change all the time, it may be
// older by a few times the time for reading them.
func (c *catalogs) newest() (*catalog, error) {
	last := c.last.Load()
	if last != nil && !last.changed.Load() {
		return last.catalog, nil
	}
	if last != nil && last.took > brief {
		if time.Since(last.read) < pauseFactor*last.took || !c.reading.TryLock() {
			return last.catalog, nil
		}
	} else {
		c.reading.Lock()
	}
	defer c.reading.Unlock()
	if now := c.last.Load(); now != nil && !now.changed.Load() {
		return now.catalog, nil // another query has read it
	}
	return c.readAgain()
}

func (c *catalogs) readAgain() (*catalog, error) {
	begin := time.Now()
	v, _, err := c.node.View(c.ctx, raftstore.ReadOptions{Consistency: raftstore.Stale})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	all, err := readCatalog(v, c.onlyPassing)
	if err != nil {
		return nil, err
	}
	next := &known{catalog: all, read: time.Now(), took: time.Since(begin)}
	go c.follow(next)
	c.last.Store(next)
	return all, nil
}

// follow marks a catalog as changed with the first change after it.
func (c *catalogs) follow(k *known) {
	// After an error the next query reads again, too.
	_ = c.node.WaitChange(c.ctx, k.index, fsm.Filter{Services: true}, fsm.Filter{Nodes: true}, fsm.Filter{NodeChecks: true})
	k.changed.Store(true)
}
