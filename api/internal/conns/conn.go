package conns

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/neogan74/konsul/internal/clock/mono"
)

const (
	// largeWrite is the size in bytes above which concurrent writes are limited.
	largeWrite = 8 << 10
	// turnBytes is how many bytes are written before another connection may continue.
	turnBytes = 64 << 10
	// usualHeader is the size up to which a request's header does not count for the memory budget,
	// in bytes.
	usualHeader = 8 << 10
	// FieldSize estimates the memory of a field of the header apart from its text, in bytes.
	FieldSize = 96
	// lingerTimeout is how long a client may take to read why its TLS handshake failed.
	lingerTimeout = 100 * time.Millisecond
)

// Conn is a connection that tracks for how long its client has been silent.
type Conn struct {
	net.Conn
	raw syscall.RawConn // nil if the connection has none
	l   *Listener

	// silent is when the node began to wait for the client to send or to read; unset while it does
	// not wait.
	silent mono.Instant
	served atomic.Bool // has sent a request
	extra  atomic.Bool // accepted beyond the limit; guarded by Listener.mu
	inBody atomic.Bool // the node waits for a request's body
	closed atomic.Bool
	secure bool // TLS is on top; set before the connection is served
	http2  bool // counts for Listener.http2; set in the handshake, under Listener.mu

	// The state of an incomplete header. One goroutine reads from the connection; under HTTP/2 the
	// server begins and ends headers on another one.
	inHeader atomic.Bool
	header   atomic.Int64
	claim    Claim
	// longHeader means that the connection counts for maxHeaders.
	longHeader atomic.Bool

	// working is how many requests of an HTTP/2 connection do not wait for the client; see Stream.
	working int
	counted sync.Mutex // guards working

	writing sync.Mutex
	// rest and err belong to the Write in progress. send is the method value of sendSome, made
	// once.
	rest    []byte
	err     error
	blocked bool // the write had to wait for the client
	send    func(fd uintptr) bool
}

func newConn(l *Listener, nc net.Conn) *Conn {
	c := &Conn{Conn: nc, l: l}
	if sc, ok := nc.(syscall.Conn); ok {
		c.raw, _ = sc.SyscallConn()
	}
	c.send = c.sendSome
	c.claim.Reset(l.memory, c)
	c.inHeader.Store(true)
	c.silent.Set(time.Now())
	return c
}

type contextKey struct{}

// Context is for http.Server.ConnContext.
func Context(ctx context.Context, nc net.Conn) context.Context {
	if c := below(nc); c != nil {
		_, c.secure = nc.(*tls.Conn)
		return context.WithValue(ctx, contextKey{}, c)
	}
	return ctx
}

// below is the accepted connection, which TLS may be on top of; nil if no Listener accepted it.
func below(nc net.Conn) *Conn {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	c, _ := nc.(*Conn)
	return c
}

// Client is the sender of a request: a connection, or under HTTP/2 one of the streams of a
// connection.
type Client interface {
	// Admit says whether a request that is not a health check may be served.
	Admit(ctx context.Context) bool
	// Await marks that the node waits for the request's body from now on, until Work.
	Await()
	// Work marks that the client waits for the node.
	Work()
	// Silent returns how long the node has waited for the client; 0 if that is too short to
	// disconnect it.
	Silent() time.Duration
	// Cut ends the wait for a client whose memory is given to others. While a body arrives only its
	// reading ends, so that the client gets a response.
	Cut()
	// Done ends the request.
	Done()
}

// Of returns the client of a request, and the writer for the response. The methods of the client do
// nothing if no Listener accepted its connection.
func Of(w http.ResponseWriter, r *http.Request) (Client, http.ResponseWriter) {
	c, _ := r.Context().Value(contextKey{}).(*Conn)
	if c == nil || r.ProtoMajor < 2 {
		return c, w
	}
	s := newStream(c, w)
	return s, s
}

func (c *Conn) idle() {
	c.header.Store(0)
	c.inHeader.Store(true)
	c.silent.Set(time.Now())
}

func (c *Conn) active() {
	c.inHeader.Store(false)
	c.endHeader()
	if !c.served.Load() {
		c.served.Store(true)
	}
	c.silent.Clear()
}

// Await implements Client.
func (c *Conn) Await() {
	if c != nil {
		c.inBody.Store(true)
		c.silent.Set(time.Now())
	}
}

// Work implements Client.
func (c *Conn) Work() {
	if c != nil {
		c.silent.Clear()
		c.inBody.Store(false)
	}
}

// Silent implements Client.
func (c *Conn) Silent() time.Duration {
	if c == nil {
		return 0
	}
	if silent, _ := c.silent.Since(); silent > silenceGrace {
		return silent
	}
	return 0
}

// Done implements Client: http.Server reports the end of a request.
func (c *Conn) Done() {}

// Cut implements Client.
func (c *Conn) Cut() {
	if c == nil {
		return
	}
	if c.inBody.Load() {
		_ = c.SetReadDeadline(time.Unix(1, 0))
		return
	}
	_ = c.Conn.Close()
}

// Read counts the memory of headers, which net/http buffers until they are complete.
func (c *Conn) Read(p []byte) (int, error) {
	if c.http2 { // Secure bounds the number of these connections
		// net/http would queue its responses to 10,000 frames of a client that does not read.
		c.writing.Lock()
		c.writing.Unlock() //nolint:staticcheck // waits for the write in progress
		return c.Conn.Read(p)
	}
	if c.secure && c.inHeader.Load() && c.header.Load() > smallHeader {
		c.awaitHeader()
	}
	n, err := c.Conn.Read(p)
	if n > 0 && c.inHeader.Load() {
		size := int64(n)
		if !c.secure && !bytes.Contains(p[:n], []byte("\r\n\r\n")) { // the lines of a body do not count
			size += FieldSize * int64(bytes.Count(p[:n], []byte{'\n'}))
		}
		unusual := min(size, c.header.Add(size)-usualHeader)
		if c.secure {
			unusual *= secureGrowth
		}
		if unusual > 0 && !c.claim.try(unusual, true) {
			return 0, errNoMemory
		}
	}
	return n, err
}

var errNoMemory = errors.New("no memory for the request's header")

// Write sends p. Only a limited number of large writes run at a time, and they yield the processor
// between pieces, so that they do not delay the node's other work.
func (c *Conn) Write(p []byte) (int, error) {
	if c.raw == nil {
		return c.Conn.Write(p)
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	_, silent := c.silent.Since()
	c.rest, c.err, c.blocked = p, nil, false
	err := c.raw.Write(c.send)
	n := len(p) - len(c.rest)
	c.rest = nil
	if c.blocked && !silent {
		c.silent.Clear()
	}
	if err == nil {
		err = c.err
	}
	return n, err
}

// sendSome returns true when everything is written or failed, and false if the client must read
// first.
func (c *Conn) sendSome(fd uintptr) bool {
	for len(c.rest) > 0 && c.err == nil {
		var n int
		n, c.err = c.sendPiece(int(fd), c.rest[:min(len(c.rest), turnBytes)])
		c.rest = c.rest[max(n, 0):]
		switch {
		case errors.Is(c.err, syscall.EAGAIN):
			c.err = nil
			if !c.blocked { // keep the first time, because a client could read single bytes
				c.blocked = true
				c.silent.Set(time.Now())
			}
			return false
		case errors.Is(c.err, syscall.EINTR):
			c.err = nil
		}
	}
	return true
}

func (c *Conn) sendPiece(fd int, p []byte) (int, error) {
	if len(p) >= largeWrite {
		c.l.sending <- struct{}{}
		defer func() {
			// Yield first; otherwise the next writer would run before all other goroutines.
			runtime.Gosched()
			<-c.l.sending
		}()
	}
	return syscall.Write(fd, p)
}

// CloseWrite closes the connection for writing. net/http uses it so that the client gets the
// response to a request that was refused before all of it arrived.
func (c *Conn) CloseWrite() error {
	if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return nil
}

// Close closes the connection and no longer counts it.
func (c *Conn) Close() error {
	if c.closed.Swap(true) {
		return c.Conn.Close()
	}
	c.l.mu.Lock()
	c.l.open.Remove(c)
	c.l.extra.Remove(c)
	if c.http2 {
		c.l.http2--
	}
	c.l.mu.Unlock()
	c.endHeader()
	if c.secure && !c.served.Load() && c.CloseWrite() == nil {
		go c.linger()
		return nil
	}
	return c.Conn.Close()
}

// linger ends a connection whose TLS handshake may have failed. With TLS 1.3 the client sends its
// request before the node has seen its certificate, and closing with that unread would destroy the
// alert that says what is wrong.
func (c *Conn) linger() {
	_ = c.SetReadDeadline(time.Now().Add(lingerTimeout))
	_, _ = io.CopyN(io.Discard, c.Conn, usualHeader)
	_ = c.Conn.Close()
}
