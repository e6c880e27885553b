package admission

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/socket"
)

const (
	// HeaderTimeout is for http.Server.ReadHeaderTimeout. IdleTimeout must be much longer.
	HeaderTimeout = 10 * time.Second
	// headerGrowth is how many bytes of memory a byte of a header takes, if its fields are tiny.
	headerGrowth = 24
	// shortHeader is the size in bytes of a packet, and so of the first part of a TLS handshake.
	shortHeader = 1500
	// readAhead is how many bytes of a request can arrive with the previous one: a record of TLS.
	readAhead = 16 << 10
	// lingerTimeout is how long a client may take to read why its TLS handshake failed.
	lingerTimeout = 100 * time.Millisecond
)

// listener counts its connections for the limits of a server.
type listener struct {
	net.Listener
	pools *Pools
}

// Accept returns the next connection, a *conn.
func (l listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	nc = socket.Wrap(nc)
	c := &conn{Conn: nc, pools: l.pools, source: nc}
	tenant := fair.Client("", nc.RemoteAddr().String())
	c.tenant.Store(&tenant)
	l.pools.connections.Add(nc, tenant, 1)
	return c, nil
}

// conn is a connection that counts the memory of unfinished headers, which net/http does not bound
// for all connections together.
type conn struct {
	net.Conn
	pools  *Pools
	tenant atomic.Pointer[fair.Tenant] // of the last request
	// source is Conn, with a limit while a client sends its certificates.
	source io.Reader

	state   atomic.Int32 // an http.ConnState
	header  atomic.Int64 // the bytes of the next request that have arrived
	counted atomic.Int64 // its part of Pools.headerBytes

	// The handshake of TLS sets these.
	secure, http2 atomic.Bool
	writing       sync.Mutex // locked during a write of HTTP/2

	frames frameProgress
}

type contextKey struct{}

// ConnContext is for http.Server.ConnContext.
func ConnContext(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, contextKey{}, unwrap(nc))
}

// PeerUser is socket.PeerUser for the connection of a request's context.
func PeerUser(ctx context.Context) (uid int, err error) {
	c := connOf(ctx)
	if c == nil {
		return 0, errors.New("the connection is unknown")
	}
	return socket.PeerUser(c.Conn)
}

// connOf returns the connection of a request's context; nil if no listener accepted it.
func connOf(ctx context.Context) *conn {
	c, _ := ctx.Value(contextKey{}).(*conn)
	return c
}

// unwrap returns nc, or the connection below it if nc is TLS; nil if no listener accepted it.
func unwrap(nc net.Conn) *conn {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	c, _ := nc.(*conn)
	return c
}

// ConnState is for http.Server.ConnState.
func ConnState(nc net.Conn, state http.ConnState) {
	if c := unwrap(nc); c != nil {
		c.state.Store(int32(state))
		c.endHeader()
	}
}

func (c *conn) is(state http.ConnState) bool { return c.state.Load() == int32(state) }

func (c *conn) endHeader() {
	c.header.Store(0)
	if c.counted.Load() > 0 {
		c.pools.headers.Remove(c.Conn)
	}
	if !c.is(http.StateActive) { // a request calls it when a quota counts its header
		c.uncountHeader()
	}
}

func (c *conn) uncountHeader() {
	if c != nil && c.counted.Load() > 0 {
		c.pools.headerBytes.Add(-c.counted.Swap(0))
	}
}

// countHeader counts the memory of an unfinished header. A displaced header keeps its memory until
// its goroutine runs, and in a flood thousands of these wait for a lock or a processor. If they
// have too much memory, a long header ends without waiting.
func (c *conn) countHeader(arrived int64) {
	size := headerGrowth * arrived
	total := c.pools.headerBytes.Add(size - c.counted.Swap(size))
	if arrived > shortHeader && total > 2*c.pools.cfg.MaxMemory {
		_ = c.Conn.Close()
		return
	}
	c.pools.headers.Add(c.Conn, *c.tenant.Load(), size)
}

// SetReadDeadline detects the start of the next request on an idle connection: net/http then
// replaces the idle timeout with HeaderTimeout. Up to readAhead bytes of that request may have
// arrived with the previous one, so they count for its header.
func (c *conn) SetReadDeadline(t time.Time) error {
	if c.is(http.StateIdle) && time.Until(t) <= HeaderTimeout {
		c.header.Add(readAhead)
	}
	return c.Conn.SetReadDeadline(t)
}

// Read counts a header when net/http needs more of it. The usual header arrives in one read.
func (c *conn) Read(p []byte) (n int, err error) {
	defer func() { c.frames.read += uint64(n) }()
	switch {
	case c.http2.Load(): // Secure bounds the number of these connections
		c.frames.advance()
		// net/http would queue its responses to 10,000 frames of a client that does not read.
		c.writing.Lock()
		c.writing.Unlock() // waits for the write in progress
		return c.source.Read(p)
	case !c.is(http.StateNew) && !c.is(http.StateIdle):
		return c.source.Read(p)
	case c.header.Load() > 0:
		c.countHeader(c.header.Load())
	}
	n, err = c.source.Read(p)
	c.header.Add(int64(n))
	return n, err
}

// Write sends p.
func (c *conn) Write(p []byte) (int, error) {
	if c.http2.Load() {
		c.writing.Lock()
		defer c.writing.Unlock()
	}
	return c.Conn.Write(p)
}

// CloseWrite closes the connection for writing. net/http uses it so that the client gets the
// response to a request that was refused before all of it arrived.
func (c *conn) CloseWrite() error {
	if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return nil
}

// Close closes the connection and no longer counts it.
func (c *conn) Close() error {
	c.pools.connections.Remove(c.Conn)
	c.endHeader()
	c.uncountHeader()
	hadHTTP2 := c.http2.Swap(false)
	if hadHTTP2 {
		c.pools.http2.Release(1)
	}
	if c.secure.Load() && c.is(http.StateNew) {
		if err := c.CloseWrite(); err == nil {
			go c.linger()
			return nil
		}
	}
	return c.Conn.Close()
}

// linger ends a connection whose TLS handshake may have failed. With TLS 1.3 the client sends its
// request before the node has seen its certificate, and closing with that unread would destroy the
// alert that says what is wrong.
func (c *conn) linger() {
	_ = c.Conn.SetReadDeadline(time.Now().Add(lingerTimeout))
	_, _ = io.CopyN(io.Discard, c.Conn, readAhead)
	_ = c.Conn.Close()
}

// ResetOnClose sets whether the connection of a request ends with a TCP reset when it is closed,
// by the node or by the end of its process. ctx is the context of the request.
func ResetOnClose(ctx context.Context, reset bool) {
	c := connOf(ctx)
	if c == nil {
		return
	}
	linger := -1 // the default
	if reset {
		linger = 0
	}
	if tcp, ok := c.Conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(linger) // it fails only if the connection is closed
	}
}

// CloseConn closes the TCP connection of a request. It bypasses TLS, whose closing message would
// make an incomplete response look complete.
func CloseConn(ctx context.Context) {
	if c := connOf(ctx); c != nil {
		_ = c.Conn.Close()
	}
}
