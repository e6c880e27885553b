package request

import (
	"context"
	"sync"
	"time"
)

// lazyTimeout is context.WithTimeout for work that rarely waits for its context. It starts its
// timer and registers with its parent only at the first call of Done or Err. Most reads call
// neither; see briefWait in package raftstore.
type lazyTimeout struct {
	deadline time.Time

	mu       sync.Mutex
	ctx      context.Context    // the parent until start
	stop     context.CancelFunc // nil until start
	canceled bool
}

// withLazyTimeout returns a context that ends after d. The caller must cancel it.
func withLazyTimeout(parent context.Context, d time.Duration) *lazyTimeout {
	deadline := time.Now().Add(d)
	if earlier, ok := parent.Deadline(); ok && earlier.Before(deadline) {
		deadline = earlier
	}
	return &lazyTimeout{deadline: deadline, ctx: parent}
}

func (c *lazyTimeout) Deadline() (time.Time, bool) { return c.deadline, true }
func (c *lazyTimeout) Done() <-chan struct{}       { return c.start().Done() }
func (c *lazyTimeout) Err() error                  { return c.start().Err() }

func (c *lazyTimeout) Value(key any) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ctx.Value(key)
}

func (c *lazyTimeout) start() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stop == nil {
		c.ctx, c.stop = context.WithDeadline(c.ctx, c.deadline)
	}
	if c.canceled {
		c.stop()
	}
	return c.ctx
}

func (c *lazyTimeout) cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.canceled = true
	if c.stop != nil {
		c.stop()
	}
}
