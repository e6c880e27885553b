package admission

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

const (
	// stallGrace is how long a client must be stalled before it can be disconnected for others.
	// Shorter pauses are normal.
	stallGrace = time.Second
	// firstRequestGrace replaces stallGrace for a client that has not sent a request yet.
	firstRequestGrace = 100 * time.Millisecond
	// lightGrace replaces both for a light tenant; see isLight. Otherwise the largest tenant could
	// end every handshake and every download over a slow network.
	lightGrace = 5 * time.Second
	// examineTimeout bounds how long a new connection is protected; see conn.protected. It only
	// keeps Accept from hanging, so it is far above the wait for a processor, which can exceed a
	// second on an overloaded machine.
	examineTimeout = 5 * time.Second
	// searchInterval is the interval between searches for a stalled client.
	searchInterval = 10 * time.Millisecond
)

// listener limits the number of open connections. When the limit is reached, the connection that
// has been stalled for longest is closed. If none is stalled, a few extra connections are accepted:
// health checks on them are served at once, other requests when they get a slot. Package fair
// shares both kinds among tenants. Any goroutine may use a listener.
type listener struct {
	net.Listener
	max, maxExtra int
	memory        *budget
	sending       *fair.Pool // limits concurrent large writes

	mu          sync.Mutex
	open, extra fair.Set[*conn] // with a slot, and without
	headers     fair.Set[*conn] // see maxHeaders
	http2       int             // the number of connections that may use HTTP/2
	// stalled has connections to close, the longest stalled first. When it is empty, it is filled
	// by a new search.
	stalled    []candidate
	nextSearch time.Time // after a search that has found none
}

type candidate struct {
	conn    *conn
	stalled time.Duration
}

// newListener returns a listener on l with at most max open connections, and a few more for health
// checks. Long headers count for the budget memory.
func newListener(l net.Listener, max int, memory *budget) *listener {
	return &listener{
		Listener: l, max: max, maxExtra: max/16 + 4, memory: memory,
		sending: fair.NewPool(int64(runtime.GOMAXPROCS(0)+1) / 2),
	}
}

// count returns the number of open connections.
func (l *listener) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open.Len() + l.extra.Len()
}

// Accept returns the next connection, a *conn.
func (l *listener) Accept() (net.Conn, error) { return l.acceptFrom(l.Listener) }

// sharingListener is a further address whose connections count for the limits of a listener.
type sharingListener struct {
	net.Listener
	limits *listener
}

func (s sharingListener) Accept() (net.Conn, error) { return s.limits.acceptFrom(s.Listener) }

// acceptFrom accepts and counts a connection. It never waits for a client to free a slot: the
// connections of one address would then fill the kernel's queue before all others. It can wait up
// to examineTimeout for a protected connection.
func (l *listener) acceptFrom(source net.Listener) (net.Conn, error) {
	nc, err := source.Accept()
	if err != nil {
		return nil, err
	}
	c := newConn(l, nc)
	l.mu.Lock()
	displaced := l.add(c)
	l.mu.Unlock()
	if displaced != nil {
		_ = displaced.Conn.Close()
	}
	return c, nil
}

// add counts a connection, as an extra one if it gets no slot. The caller holds mu, which add may
// release while it waits, and closes the displaced connection unless that is nil.
func (l *listener) add(c *conn) (displaced *conn) {
	displaced = l.freeStalled()
	if l.open.Len() < l.max {
		l.open.Add(c, *c.tenant.Load(), 1)
		return displaced
	}
	// c is examined only after Accept has returned, so freeExtra must not see it and wait for it.
	displaced = l.freeExtra()
	c.extra.Store(true)
	l.extra.Add(c, *c.tenant.Load(), 1)
	return displaced
}

// freeExtra removes and returns the oldest extra connection of the largest tenant, if no extra slot
// is free. It releases mu while that connection is protected.
func (l *listener) freeExtra() *conn {
	for l.extra.Len() >= l.maxExtra {
		oldest := l.extra.Oldest(l.extra.Largest())
		if !oldest.protected() {
			l.extra.Remove(oldest)
			return oldest
		}
		l.mu.Unlock()
		time.Sleep(time.Millisecond)
		l.mu.Lock()
	}
	return nil
}

// promote tries to give a slot to an extra connection. It takes the slot of a busy connection only
// from a tenant that keeps at least as many as that of c. It takes none from a protected
// connection, whose tenant is not known yet.
func (l *listener) promote(c *conn) bool {
	var displaced *conn
	l.mu.Lock()
	if l.extra.Has(c) {
		displaced = l.freeStalled()
		if l.open.Len() == l.max {
			victim, found := l.open.Victim(*c.tenant.Load(), 1)
			if found && !l.open.Oldest(victim).protected() {
				displaced = l.open.Oldest(victim)
				l.open.Remove(displaced)
			}
		}
		if l.open.Len() < l.max {
			l.extra.Remove(c)
			l.open.Add(c, *c.tenant.Load(), 1)
			c.extra.Store(false)
		}
	}
	l.mu.Unlock()
	if displaced != nil {
		_ = displaced.Conn.Close()
	}
	return !c.extra.Load()
}

// awaitSlot implements Client. On an extra connection it waits for a free slot, until stalled
// clients can be disconnected.
func (c *conn) awaitSlot(ctx context.Context, tenant fair.Tenant) bool {
	if c == nil {
		return true
	}
	c.examined(tenant)
	if !c.extra.Load() {
		return true
	}
	ticker := time.NewTicker(searchInterval)
	defer ticker.Stop()
	end := time.Now().Add(2 * stallGrace)
	for {
		if c.l.promote(c) {
			return true
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return false
		}
		if time.Now().After(end) {
			return false
		}
	}
}

// examined counts the connection for a tenant, and ends its protection.
func (c *conn) examined(tenant fair.Tenant) {
	if *c.tenant.Load() != tenant {
		c.setTenant(new(tenant))
	}
	c.unexamined.Clear()
}

func (c *conn) setTenant(tenant *fair.Tenant) {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.tenant.Store(tenant)
	c.l.open.Move(c, *tenant)
	c.l.extra.Move(c, *tenant)
}

// freeStalled frees a slot if none is free. It removes and returns the connection that has been
// stalled for longest; nil if a slot was free or none is stalled. The caller holds mu.
func (l *listener) freeStalled() *conn {
	for l.open.Len() == l.max {
		if len(l.stalled) == 0 {
			if time.Now().Before(l.nextSearch) {
				return nil
			}
			l.stalled = l.search()
			if len(l.stalled) == 0 {
				l.nextSearch = time.Now().Add(searchInterval)
				return nil
			}
		}
		first := l.stalled[0]
		l.stalled = l.stalled[1:]
		// Since the search, the client may have sent something or closed the connection.
		stillStalled := first.conn.stalled.Longer(first.stalled - 1)
		if stillStalled && l.open.Remove(first.conn) {
			return first.conn
		}
	}
	return nil
}

// search returns the connections that have been stalled for longest. It finds several at a time, so
// that many new connections do not each cost a search of all.
func (l *listener) search() []candidate {
	var found []candidate
	for c := range l.open.All() {
		stalled, _ := c.stalled.Since()
		if stalled <= firstRequestGrace || c.protected() || l.isBesideFlood(c) {
			continue
		}
		enough := stallGrace
		switch {
		case isLight(&l.open, *c.tenant.Load()):
			enough = lightGrace
		case !c.served.Load():
			enough = firstRequestGrace
		}
		if stalled > enough {
			found = append(found, candidate{c, stalled})
		}
	}
	slices.SortFunc(found, func(a, b candidate) int { return cmp.Compare(b.stalled, a.stalled) })
	return found[:min(len(found), 16+l.max/64)]
}

// isBesideFlood reports whether c has a light tenant while another tenant has most of the slots.
// Only that one should lose connections then. Closing an idle connection is not harmless: a write
// that its client sends at that moment has an unknown outcome.
func (l *listener) isBesideFlood(c *conn) bool {
	tenant := *c.tenant.Load()
	_, largest := l.open.Compare(tenant, l.open.Largest())
	return largest > int64(l.max/2) && isLight(&l.open, tenant)
}

// ConnState is for http.Server.ConnState. Between requests the node waits for the client.
func ConnState(nc net.Conn, state http.ConnState) {
	c := unwrap(nc)
	if c == nil {
		return
	}
	switch state {
	case http.StateIdle:
		c.idle()
	case http.StateActive:
		c.active()
	}
}
