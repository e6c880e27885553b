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
	// silenceGrace is how long a client must be silent before it can be disconnected for others.
	// Shorter pauses are normal.
	silenceGrace = time.Second
	// firstRequestGrace replaces silenceGrace for a client that has not sent a request yet.
	firstRequestGrace = 100 * time.Millisecond
	// minorGrace replaces both for a minor owner; see isMinor. Otherwise the largest owner could
	// end every handshake and every download over a slow network.
	minorGrace = 5 * time.Second
	// examineTimeout bounds how long a new connection is protected; see conn.protected. It only
	// keeps Accept from hanging, so it is far above the wait for a processor, which can exceed a
	// second on an overloaded machine.
	examineTimeout = 5 * time.Second
	// searchInterval is the interval between searches for a silent client.
	searchInterval = 10 * time.Millisecond
)

// listener limits the number of open connections. When the limit is reached, the connection that
// has been silent for longest is closed. If none is silent, a few extra connections are accepted:
// health checks on them are served at once, other requests when they get a slot. Package fair
// shares both kinds among owners. Any goroutine may use a listener.
type listener struct {
	net.Listener
	max, maxExtra int
	memory        *budget
	sending       *fair.Pool // limits concurrent large writes

	mu          sync.Mutex
	open, extra fair.Set[*conn] // with a slot, and without
	headers     fair.Set[*conn] // see maxHeaders
	http2       int             // the number of connections that may use HTTP/2
	// silent has connections to close, the longest silent first. When it is empty, it is filled by
	// a new search.
	silent     []candidate
	nextSearch time.Time // after a search that has found none
}

type candidate struct {
	conn   *conn
	silent time.Duration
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
	displaced = l.freeSilent()
	if l.open.Len() < l.max {
		l.open.Add(c, *c.owner.Load(), 1)
		return displaced
	}
	// c is examined only after Accept has returned, so freeExtra must not see it and wait for it.
	displaced = l.freeExtra()
	c.extra.Store(true)
	l.extra.Add(c, *c.owner.Load(), 1)
	return displaced
}

// freeExtra removes and returns the oldest extra connection of the largest owner, if no extra slot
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
// from an owner that keeps at least as many as that of c. It takes none from a protected
// connection, whose owner is not known yet.
func (l *listener) promote(c *conn) bool {
	var displaced *conn
	l.mu.Lock()
	if l.extra.Has(c) {
		displaced = l.freeSilent()
		if l.open.Len() == l.max {
			victim, found := l.open.Victim(*c.owner.Load(), 1)
			if found && !l.open.Oldest(victim).protected() {
				displaced = l.open.Oldest(victim)
				l.open.Remove(displaced)
			}
		}
		if l.open.Len() < l.max {
			l.extra.Remove(c)
			l.open.Add(c, *c.owner.Load(), 1)
			c.extra.Store(false)
		}
	}
	l.mu.Unlock()
	if displaced != nil {
		_ = displaced.Conn.Close()
	}
	return !c.extra.Load()
}

// awaitSlot implements Client. On an extra connection it waits for a free slot, until silent
// clients can be disconnected.
func (c *conn) awaitSlot(ctx context.Context, owner fair.Owner) bool {
	if c == nil {
		return true
	}
	c.examined(owner)
	if !c.extra.Load() {
		return true
	}
	ticker := time.NewTicker(searchInterval)
	defer ticker.Stop()
	end := time.Now().Add(2 * silenceGrace)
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

// examined counts the connection for an owner, and ends its protection.
func (c *conn) examined(owner fair.Owner) {
	if *c.owner.Load() != owner {
		c.setOwner(new(owner))
	}
	c.unexamined.Clear()
}

func (c *conn) setOwner(o *fair.Owner) {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.owner.Store(o)
	c.l.open.Move(c, *o)
	c.l.extra.Move(c, *o)
}

// freeSilent frees a slot if none is free. It removes and returns the connection that has been
// silent for longest; nil if a slot was free or none is silent. The caller holds mu.
func (l *listener) freeSilent() *conn {
	for l.open.Len() == l.max {
		if len(l.silent) == 0 {
			if time.Now().Before(l.nextSearch) {
				return nil
			}
			l.silent = l.search()
			if len(l.silent) == 0 {
				l.nextSearch = time.Now().Add(searchInterval)
				return nil
			}
		}
		first := l.silent[0]
		l.silent = l.silent[1:]
		// Since the search, the client may have sent something or closed the connection.
		stillSilent := first.conn.silent.Longer(first.silent - 1)
		if stillSilent && l.open.Remove(first.conn) {
			return first.conn
		}
	}
	return nil
}

// search returns the connections that have been silent for longest. It finds several at a time, so
// that many new connections do not each cost a search of all.
func (l *listener) search() []candidate {
	var found []candidate
	for c := range l.open.All() {
		silent, _ := c.silent.Since()
		if silent <= firstRequestGrace || c.protected() || l.isBesideFlood(c) {
			continue
		}
		enough := silenceGrace
		switch {
		case isMinor(&l.open, *c.owner.Load()):
			enough = minorGrace
		case !c.served.Load():
			enough = firstRequestGrace
		}
		if silent > enough {
			found = append(found, candidate{c, silent})
		}
	}
	slices.SortFunc(found, func(a, b candidate) int { return cmp.Compare(b.silent, a.silent) })
	return found[:min(len(found), 16+l.max/64)]
}

// isBesideFlood reports whether c has a minor owner while another owner has most of the slots. Only
// that one should give way then. Closing an idle connection is not harmless: a write that its
// client sends at that moment has an unknown outcome.
func (l *listener) isBesideFlood(c *conn) bool {
	owner := *c.owner.Load()
	_, largest := l.open.Compare(owner, l.open.Largest())
	return largest > int64(l.max/2) && isMinor(&l.open, owner)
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
