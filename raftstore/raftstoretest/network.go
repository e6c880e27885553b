package raftstoretest

import (
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const dialTimeout = 3 * time.Second

var errCut = errors.New("raftstoretest: the network is cut")

// wire is one node's connection to the network. It can be cut, so that the others notice at
// once, or drop everything without an error.
type wire struct {
	delay   atomic.Int64 // the longest time that a write takes
	slow    atomic.Int64 // the time that each write takes in addition
	perByte atomic.Int64 // the time that each byte takes
	mtu     atomic.Int64 // the longest write that arrives, in bytes; 0 = no limit

	mu      sync.Mutex
	cut     bool
	swallow chan struct{} // not nil while it drops traffic; closed at the end
	conns   map[*wireConn]struct{}
}

func newWire() *wire { return &wire{conns: make(map[*wireConn]struct{})} }

// wrap is a peer.WrapFunc.
func (w *wire) wrap(conn net.Conn, _ string) (net.Conn, error) {
	if hole := w.hole(); hole != nil {
		select {
		case <-hole:
		case <-time.After(dialTimeout):
		}
		return nil, errCut
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut {
		return nil, errCut
	}
	c := &wireConn{Conn: conn, w: w}
	w.conns[c] = struct{}{}
	return c, nil
}

func (w *wire) setCut(cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = cut
	if cut {
		w.closeAllLocked()
	}
}

func (w *wire) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closeAllLocked()
}

func (w *wire) closeAllLocked() {
	for c := range w.conns {
		_ = c.Conn.Close()
	}
}

// setSwallow starts or ends swallowing; open connections break at the end.
func (w *wire) setSwallow(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if on {
		w.swallow = make(chan struct{})
		return
	}
	close(w.swallow)
	w.swallow = nil
	w.closeAllLocked()
}

func (w *wire) hole() chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.swallow
}

type wireConn struct {
	net.Conn
	w *wire
	// stuck is set when a write was lost. As with TCP, no later one arrives.
	stuck atomic.Bool
}

// Read drops incoming data while the network swallows.
func (c *wireConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil || c.w.hole() == nil {
			return n, err
		}
	}
}

// Write reports success while the network swallows.
func (c *wireConn) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(c.w.slow.Load() + rand.N(1+c.w.delay.Load())))
	if mtu := c.w.mtu.Load(); mtu > 0 && int64(len(b)) > mtu {
		c.stuck.Store(true)
	}
	if c.w.hole() != nil || c.stuck.Load() {
		return len(b), nil
	}
	perByte := time.Duration(c.w.perByte.Load())
	if perByte == 0 {
		return c.Conn.Write(b)
	}
	written := 0
	for packet := range slices.Chunk(b, 4<<10) {
		time.Sleep(time.Duration(len(packet)) * perByte)
		n, err := c.Conn.Write(packet)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (c *wireConn) Close() error {
	c.w.mu.Lock()
	delete(c.w.conns, c)
	c.w.mu.Unlock()
	return c.Conn.Close()
}
