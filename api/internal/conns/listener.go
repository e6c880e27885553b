package conns

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// silenceGrace is how long a client must be silent before it can be disconnected for others.
	// Shorter pauses are normal.
	silenceGrace = time.Second
	// firstRequestGrace replaces silenceGrace for a client that has not sent a request yet.
	firstRequestGrace = 100 * time.Millisecond
	// retry is the interval between searches for a silent client.
	retry = 10 * time.Millisecond
)

// Listener limits the number of open connections. When the limit is reached, the connection that
// has been silent for longest is closed. If none is silent, a few extra connections are accepted:
// health checks on them are served at once, other requests when a slot is free. Any goroutine may
// use a Listener.
type Listener struct {
	net.Listener
	max, maxExtra int
	memory        *Memory
	sending       chan struct{} // a semaphore that limits concurrent large writes

	mu    sync.Mutex
	open  map[*Conn]struct{}
	extra int // how many of open are extra
	// silent has connections to close, the longest silent first. When it is empty, it is filled by
	// a new search.
	silent []candidate
}

type candidate struct {
	conn   *Conn
	silent time.Duration
}

// Limit returns a listener on l with at most max open connections, and a few more for health
// checks. Long headers take their memory from memory.
func Limit(l net.Listener, max int, memory *Memory) *Listener {
	return &Listener{
		Listener: l, max: max, maxExtra: max/16 + 4, memory: memory,
		sending: make(chan struct{}, (runtime.GOMAXPROCS(0)+1)/2),
		open:    make(map[*Conn]struct{}),
	}
}

// Open returns the number of open connections.
func (l *Listener) Open() int {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}

// Accept returns the next connection, a *Conn.
func (l *Listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := newConn(l, nc)
	for !l.add(c) {
		time.Sleep(retry)
	}
	return c, nil
}

// add counts a connection, as an extra one if the limit is reached. It returns false if there can
// be no more.
func (l *Listener) add(c *Conn) bool {
	return l.withSlot(func(free bool) bool {
		if !free && l.extra == l.maxExtra {
			return false
		}
		if !free {
			l.extra++
			c.extra.Store(true)
		}
		l.open[c] = struct{}{}
		return true
	})
}

// withSlot calls fn with mu held and returns its result. Its argument says whether a connection
// slot is free. If necessary, it first closes the connection that has been silent for longest.
func (l *Listener) withSlot(fn func(free bool) bool) bool {
	var silent *Conn
	l.mu.Lock()
	for len(l.open)-l.extra >= l.max {
		if silent = l.longestSilent(); silent == nil {
			break
		}
		l.forget(silent)
		defer silent.Conn.Close()
	}
	done := fn(len(l.open)-l.extra < l.max)
	l.mu.Unlock()
	return done
}

// forget no longer counts a connection. The caller holds mu.
func (l *Listener) forget(c *Conn) {
	if _, open := l.open[c]; !open {
		return
	}
	delete(l.open, c)
	if c.extra.Load() {
		l.extra--
	}
}

// Admit implements Client. On an extra connection it waits for a free slot, until silent clients
// can be disconnected.
func (c *Conn) Admit(ctx context.Context) bool {
	if c == nil || !c.extra.Load() {
		return true
	}
	look := time.NewTicker(retry)
	defer look.Stop()
	for end := time.Now().Add(2 * silenceGrace); ; {
		if c.l.withSlot(func(free bool) bool {
			if _, open := c.l.open[c]; free && open {
				c.l.extra--
				c.extra.Store(false)
			}
			return free
		}) {
			return true
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return false
		}
		if time.Now().After(end) {
			return false
		}
	}
}

// longestSilent returns the connection that has been silent for longest; nil if none is silent.
func (l *Listener) longestSilent() *Conn {
	for searched := false; ; searched = true {
		for len(l.silent) > 0 {
			first := l.silent[0]
			l.silent = l.silent[1:]
			if _, open := l.open[first.conn]; open && first.conn.silent.Longer(first.silent-1) {
				return first.conn
			}
		}
		if searched {
			return nil
		}
		l.silent = l.search()
	}
}

// search returns the connections that have been silent for longest. It finds several at a time, so
// that many new connections do not each cost a search of all.
func (l *Listener) search() []candidate {
	var found []candidate
	for c := range l.open {
		enough := silenceGrace
		if !c.served.Load() {
			enough = firstRequestGrace
		}
		if silent, _ := c.silent.Since(); silent > enough {
			found = append(found, candidate{c, silent})
		}
	}
	slices.SortFunc(found, func(a, b candidate) int { return cmp.Compare(b.silent, a.silent) })
	return found[:min(len(found), 16+l.max/64)]
}

// State is for http.Server.ConnState. Between requests the node waits for the client.
func State(nc net.Conn, state http.ConnState) {
	c := below(nc)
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
