package admission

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
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/socket"
)

const (
	// largeWrite is the size in bytes above which concurrent writes are limited.
	largeWrite = 8 << 10
	// pieceSize is how many bytes are written before another connection may continue.
	pieceSize = 64 << 10
	// usualHeader is the size up to which a request's header does not count for the memory budget,
	// in bytes.
	usualHeader = 8 << 10
	// readBuffer is the size of net/http's buffer for a connection, in bytes.
	readBuffer = 4 << 10
	// lingerTimeout is how long a client may take to read why its TLS handshake failed.
	lingerTimeout = 100 * time.Millisecond
)

// conn is a connection that tracks for how long its client has been stalled.
type conn struct {
	net.Conn
	raw syscall.RawConn // nil if the connection has none
	l   *listener
	// source is Conn, with a limit while a client sends its certificates.
	source io.Reader
	// tenant is that of the last request, and has no token before the first. It is changed under
	// listener.mu.
	tenant atomic.Pointer[fair.Tenant]

	// stalled is when the node began to wait for the client to send or to read; unset while it does
	// not wait.
	stalled mono.Instant
	served  atomic.Bool // has sent a request
	extra   atomic.Bool // accepted beyond the limit; guarded by listener.mu
	inBody  atomic.Bool // the node waits for a request's body
	closed  atomic.Bool
	secure  bool // TLS is on top; set before the connection is served
	http2   bool // counts for listener.http2; set in the handshake, under listener.mu

	// unexamined is when the connection was accepted. It is unset once the node has looked at the
	// token, has responded, or has had to wait for the client. Accept may wait for that, so until
	// then the connection must wait for nothing but a processor.
	unexamined mono.Instant
	received   int64 // the bytes that Read has returned, except under HTTP/2

	// The state of an incomplete header. One goroutine reads from the connection; under HTTP/2 the
	// server begins and ends headers on another one.
	inHeader    atomic.Bool
	header      atomic.Int64
	reservation reservation
	// longHeader means that the connection counts for maxHeaders.
	longHeader atomic.Bool

	// working is how many requests of an HTTP/2 connection do not wait for the client; see stream.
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

func newConn(l *listener, nc net.Conn) *conn {
	nc = socket.Wrap(nc)
	c := &conn{Conn: nc, source: nc, l: l}
	tenant := fair.Client("", nc.RemoteAddr().String())
	c.tenant.Store(&tenant)
	if sc, ok := nc.(syscall.Conn); ok {
		c.raw, _ = sc.SyscallConn()
		c.unexamined.Set(time.Now())
	}
	c.send = c.sendSome
	c.reservation.init(l.memory, c, tenant)
	c.inHeader.Store(true)
	c.stalled.Set(time.Now())
	return c
}

type contextKey struct{}

// ConnContext is for http.Server.ConnContext.
func ConnContext(ctx context.Context, nc net.Conn) context.Context {
	if c := unwrap(nc); c != nil {
		_, c.secure = nc.(*tls.Conn)
		if c.secure { // the handshake is expensive, and does not show the tenant
			c.unexamined.Clear()
		}
		return context.WithValue(ctx, contextKey{}, c)
	}
	return ctx
}

// ResetOnClose sets whether the connection of a request ends with a TCP reset when it is closed,
// by the node or by the end of its process. ctx is the context of the request.
func ResetOnClose(ctx context.Context, reset bool) {
	c, _ := ctx.Value(contextKey{}).(*conn)
	if c == nil {
		return
	}
	tcp, ok := c.Conn.(interface{ SetLinger(seconds int) error })
	if !ok {
		return
	}
	linger := -1 // the default
	if reset {
		linger = 0
	}
	_ = tcp.SetLinger(linger) // it fails only if the connection is closed
}

// CloseConn closes the TCP connection of a request. It bypasses TLS, whose closing message would
// make an incomplete response look complete.
func CloseConn(ctx context.Context) {
	if c, _ := ctx.Value(contextKey{}).(*conn); c != nil {
		_ = c.Conn.Close()
	}
}

// unwrap returns nc, or the connection below it if nc is TLS; nil if no listener accepted it.
func unwrap(nc net.Conn) *conn {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	c, _ := nc.(*conn)
	return c
}

// Client is the sender of a request: a connection, or under HTTP/2 one of the streams of a
// connection. A client is stalled while the node waits for it to send or to read. That includes an
// idle connection between two requests.
type Client interface {
	// AwaitBody marks that the node waits for the request's body, until EndWait.
	AwaitBody()
	// EndWait marks that the node no longer waits for the client.
	EndWait()
	// Stalled returns how long the node has waited for the client; 0 if that is too short to
	// disconnect it.
	Stalled() time.Duration
	// Cut ends the wait for a client whose memory is given to others. While a body arrives only its
	// reading ends, so that the client gets a response.
	Cut()

	// awaited reports whether the node waits for the client now, however briefly.
	awaited() bool
	// awaitSlot counts the connection for a tenant. It reports whether the connection is within the
	// limit, or gets a slot soon.
	awaitSlot(ctx context.Context, tenant fair.Tenant) bool
	// endRequest marks that the response is complete, and its writer must not be used any more.
	endRequest()
}

// clientOf returns the client of a request, and the writer for the response. The methods of the
// client do nothing if no listener accepted its connection.
func clientOf(w http.ResponseWriter, r *http.Request) (Client, http.ResponseWriter) {
	c, _ := r.Context().Value(contextKey{}).(*conn)
	if c == nil || r.ProtoMajor < 2 {
		return c, w
	}
	s := newStream(c, w)
	return s, s
}

func (c *conn) idle() {
	c.header.Store(0)
	c.inHeader.Store(true)
	c.stalled.Set(time.Now())
}

func (c *conn) active() {
	c.inHeader.Store(false)
	c.endHeader()
	c.served.Store(true)
	c.stalled.Clear()
}

// AwaitBody implements Client.
func (c *conn) AwaitBody() {
	if c != nil {
		c.inBody.Store(true)
		c.stalled.Set(time.Now())
	}
}

// EndWait implements Client.
func (c *conn) EndWait() {
	if c != nil {
		c.stalled.Clear()
		c.inBody.Store(false)
	}
}

// Stalled implements Client.
func (c *conn) Stalled() time.Duration {
	if c == nil {
		return 0
	}
	if stalled, _ := c.stalled.Since(); stalled > stallGrace {
		return stalled
	}
	return 0
}

// awaited implements Client.
func (c *conn) awaited() bool {
	if c == nil {
		return false
	}
	_, waits := c.stalled.Since()
	return waits
}

// endRequest implements Client: http.Server reports the end of a request.
func (c *conn) endRequest() {}

// Cut implements Client.
func (c *conn) Cut() {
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
func (c *conn) Read(p []byte) (int, error) {
	if c.http2 { // Secure bounds the number of these connections
		// net/http would queue its responses to 10,000 frames of a client that does not read.
		c.writing.Lock()
		c.writing.Unlock() //nolint:staticcheck // waits for the write in progress
		return c.source.Read(p)
	}
	if c.secure && c.inHeader.Load() && c.header.Load() > smallHeader {
		c.awaitHeader()
	}
	// net/http reads a single byte during a request, only to notice a disconnection. But it also
	// does so to fill the last byte of its buffer.
	needsInput := len(p) > 1 || c.received >= readBuffer-1
	if needsInput && c.protected() && !c.hasInput() {
		c.unexamined.Clear()
	}
	n, err := c.source.Read(p)
	c.received += int64(n)
	if n > 0 && c.inHeader.Load() {
		if !c.countHeader(p[:n]) {
			return 0, errLargeHeader
		}
	}
	return n, err
}

// protected reports whether the connection must not be displaced, because the node has not had time
// to look at its first request.
func (c *conn) protected() bool {
	age, unexamined := c.unexamined.Since()
	return unexamined && age < examineTimeout
}

// hasInput reports whether a read would return bytes at once.
func (c *conn) hasInput() bool {
	n := 0
	_ = c.raw.Control(func(fd uintptr) {
		n, _, _ = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
	})
	return n > 0
}

// countHeader takes the memory for a further part of a header, and reports whether there was any.
// The first usualHeader bytes are free.
func (c *conn) countHeader(part []byte) bool {
	size := int64(len(part))
	// Each line becomes a field. Lines are not visible behind TLS, and those after an empty line
	// belong to the body.
	if !c.secure && !bytes.Contains(part, []byte("\r\n\r\n")) {
		size += fieldSize * int64(bytes.Count(part, []byte{'\n'}))
	}
	total := c.header.Add(size)
	excess := min(size, total-usualHeader)
	if excess <= 0 {
		return true
	}
	if c.secure {
		excess *= secureGrowth
	}
	return c.reservation.take(excess, atOnce)
}

var errLargeHeader = errors.New("no memory for the request's header")

// Write sends p. Only a limited number of large writes run at a time, and they yield the processor
// between pieces, so that they do not delay the node's other work.
func (c *conn) Write(p []byte) (int, error) {
	c.unexamined.Clear()
	if c.raw == nil {
		return c.Conn.Write(p)
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	_, wasStalled := c.stalled.Since()
	c.rest = p
	c.err = nil
	c.blocked = false
	err := c.raw.Write(c.send)
	n := len(p) - len(c.rest)
	c.rest = nil
	if c.blocked && !wasStalled { // the stall that this write began is over
		c.stalled.Clear()
	}
	if err == nil {
		err = c.err
	}
	return n, err
}

// sendSome returns true when everything is written or failed, and false if the client must read
// first.
func (c *conn) sendSome(fd uintptr) bool {
	for len(c.rest) > 0 && c.err == nil {
		var n int
		n, c.err = c.sendPiece(int(fd), c.rest[:min(len(c.rest), pieceSize)])
		c.rest = c.rest[max(n, 0):]
		switch {
		case errors.Is(c.err, syscall.EAGAIN):
			c.err = nil
			if !c.blocked { // keep the first time, because a client could read single bytes
				c.blocked = true
				c.stalled.Set(time.Now())
			}
			return false
		case errors.Is(c.err, syscall.EINTR):
			c.err = nil
		}
	}
	return true
}

func (c *conn) sendPiece(fd int, p []byte) (int, error) {
	if len(p) >= largeWrite {
		slot := &fair.Reservation{Tenant: *c.tenant.Load()}
		_ = c.l.sending.Wait(context.Background(), slot) // the holders do not block
		defer func() {
			// Yield first; otherwise the next writer would run before all other goroutines.
			runtime.Gosched()
			c.l.sending.Release(slot)
		}()
	}
	return socket.Write(fd, p)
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
	if c.secure && !c.served.Load() {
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
	_ = c.SetReadDeadline(time.Now().Add(lingerTimeout))
	_, _ = io.CopyN(io.Discard, c.Conn, usualHeader)
	_ = c.Conn.Close()
}
