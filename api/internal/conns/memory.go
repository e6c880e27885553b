package conns

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// ErrNoMemory means that requests and responses of other clients use the complete budget.
var ErrNoMemory = errors.New("the memory for requests and responses is in use")

// Memory is the budget in bytes for incomplete requests and unread responses.
// When it is used up, the client that has been silent for longest, and for at least a second, is
// disconnected. Any goroutine may use it.
type Memory struct {
	size int64

	mu     sync.Mutex
	free   int64
	claims map[*Claim]struct{}
	queue  []*waiter // in the order of their arrival
}

// Claim is the part of the budget that one request uses. The zero Claim has no budget, and Take
// always succeeds. Only one goroutine may take; any may release.
type Claim struct {
	memory *Memory
	conn   Client
	bytes  atomic.Int64 // changed under memory.mu
	// last makes the claim wait until all others have their memory.
	last bool
	// lost means that the memory was taken for other requests, and the connection is being closed.
	lost atomic.Bool
}

type waiter struct {
	claim *Claim
	bytes int64
	ready chan struct{}
}

// NewMemory returns a budget of size bytes.
func NewMemory(size int64) *Memory {
	return &Memory{size: size, free: size, claims: make(map[*Claim]struct{})}
}

// Used returns the claimed bytes. They may exceed the budget, because of Owe and Borrow.
func (m *Memory) Used() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.size - m.free
}

// Reset makes c an empty claim for a request of conn.
func (c *Claim) Reset(m *Memory, conn Client) {
	c.memory, c.conn, c.last = m, conn, false
	if c.lost.Load() {
		c.lost.Store(false)
	}
}

// WaitLast makes c wait until all other requests have got their memory. It is for one of many
// requests that need memory at the same time.
func (c *Claim) WaitLast() { c.last = true }

// Held returns the claimed bytes.
func (c *Claim) Held() int64 { return c.bytes.Load() }

// Lost reports whether the memory was taken for other requests because the client was silent.
func (c *Claim) Lost() bool { return c.lost.Load() }

// Take claims n more bytes. It waits until others have released enough, ctx ends or c is lost,
// which happens to the claim of the longest silent client if all wait. The error is ErrNoMemory.
func (c *Claim) Take(ctx context.Context, n int64) error {
	if c.TryTake(n) {
		return nil
	}
	w := &waiter{claim: c, bytes: n, ready: make(chan struct{})}
	c.memory.mu.Lock()
	c.memory.queue = slices.Insert(c.memory.queue, c.memory.before(c), w)
	c.memory.mu.Unlock()
	return c.memory.wait(ctx, w)
}

// before returns the number of queued claims ahead of c. The caller holds mu.
func (m *Memory) before(c *Claim) int {
	if i := slices.IndexFunc(m.queue, func(w *waiter) bool { return w.claim.last }); i >= 0 && !c.last {
		return i
	}
	return len(m.queue)
}

func (m *Memory) wait(ctx context.Context, w *waiter) error {
	again := time.NewTicker(silenceGrace / 4) // a client may have become silent for long enough
	defer again.Stop()
	for !w.claim.Lost() {
		select {
		case <-w.ready:
			return nil
		case <-again.C:
			m.grant()
			continue
		case <-ctx.Done():
		}
		break
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.Index(m.queue, w); i >= 0 {
		m.queue = slices.Delete(m.queue, i, i+1)
		return ErrNoMemory
	}
	if w.claim.Lost() {
		return ErrNoMemory
	}
	return nil // granted at the last moment
}

// TryTake is Take without waiting.
func (c *Claim) TryTake(n int64) bool { return c.try(n, false) }

// try claims memory without waiting; first ignores the queue.
func (c *Claim) try(n int64, first bool) (taken bool) {
	m := c.memory
	if m == nil {
		return true
	}
	var silent []Client
	m.mu.Lock()
	if first || c.bytes.Load() > 0 || m.before(c) == 0 {
		taken, silent = m.take(c, n)
	}
	m.mu.Unlock()
	cut(silent)
	return taken
}

// Owe claims n bytes that are in use already, even if that exceeds the budget.
func (c *Claim) Owe(n int64) {
	m := c.memory
	if m == nil {
		return
	}
	m.mu.Lock()
	m.add(c, n)
	silent := m.reclaim(c, 0)
	m.mu.Unlock()
	cut(silent)
}

// Borrow is Owe that fails if the claims would exceed twice the budget, or if c is lost.
func (c *Claim) Borrow(n int64) (taken bool) {
	m := c.memory
	if m == nil {
		return true
	}
	n = min(n, m.size)
	m.mu.Lock()
	silent := m.reclaim(c, n)
	taken = m.free+m.size >= n && !c.Lost()
	if taken {
		m.add(c, n)
	}
	m.mu.Unlock()
	cut(silent)
	return taken
}

// Release releases all bytes of the claim.
func (c *Claim) Release() {
	if c.bytes.Load() == 0 {
		return
	}
	c.memory.mu.Lock()
	c.memory.drop(c)
	c.memory.mu.Unlock()
	c.memory.grant()
}

// grant gives memory to the requests in the queue, as far as the budget allows.
func (m *Memory) grant() {
	var silent []Client
	m.mu.Lock()
	for len(m.queue) > 0 {
		first := m.queue[0]
		taken, more := m.take(first.claim, first.bytes)
		silent = append(silent, more...)
		if !taken && !first.claim.Lost() {
			break
		}
		m.queue = m.queue[1:]
		close(first.ready)
	}
	m.mu.Unlock()
	cut(silent)
}

// The callers of take, add, drop and reclaim hold mu. They must call cut for the returned
// connections after unlocking.
func (m *Memory) take(c *Claim, n int64) (taken bool, silent []Client) {
	n = min(n, m.size)
	if c.lost.Load() {
		return false, nil
	}
	if m.free < n {
		silent = m.reclaim(c, n)
	}
	if m.free < n {
		return false, silent
	}
	m.add(c, n)
	return true, silent
}

func (m *Memory) add(c *Claim, n int64) {
	m.free -= n
	c.bytes.Add(n)
	m.claims[c] = struct{}{}
}

func (m *Memory) drop(c *Claim) {
	m.free += c.bytes.Swap(0)
	delete(m.claims, c)
}

// reclaim takes the memory of silent clients, the longest silent first, until n bytes are free.
func (m *Memory) reclaim(asking *Claim, n int64) (silent []Client) {
	for m.free < n {
		var longest *Claim
		var most time.Duration
		for c := range m.claims {
			if s := c.conn.Silent(); s > most && c != asking {
				longest, most = c, s
			}
		}
		if longest == nil {
			return silent
		}
		longest.lost.Store(true)
		m.drop(longest)
		silent = append(silent, longest.conn)
	}
	return silent
}

func cut(silent []Client) {
	for _, c := range silent {
		c.Cut()
	}
}
