package bubble

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/socket"
	"github.com/neogan74/konsul/internal/testkit"
)

// Network is a network in memory inside a bubble, and the real one outside.
type Network struct {
	// From is the IPv4 address of the connections that it dials in a bubble; "" = 127.0.0.1.
	From string
	// Latency, if not nil, returns how long data takes on the connections that it dials to an
	// address in a bubble, in each direction. Like a long cable, it does not limit the rate.
	Latency func(addr string) time.Duration
}

// All bubbles share the addresses. A port is used by one bubble only.
var (
	listeners    sync.Map // by address
	ports, conns atomic.Int64
)

// Conns returns the number of open ends of connections in all bubbles.
func Conns() int { return int(conns.Load()) }

func newAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 10000 + int(ports.Add(1)%50000)}
}

// Addr is testkit.Addr for Network.
func Addr(t testing.TB) string {
	t.Helper()
	if !Inside() {
		return testkit.Addr(t)
	}
	return newAddr().String()
}

// Listen is net.Listen, for an address from Addr or with port 0.
func (Network) Listen(network, addr string) (net.Listener, error) {
	if !Inside() {
		return net.Listen(network, addr)
	}
	if strings.HasSuffix(addr, ":0") {
		addr = newAddr().String()
	}
	l := &listener{addr: address(addr), conns: make(chan net.Conn), closed: make(chan struct{})}
	if _, used := listeners.LoadOrStore(addr, l); used {
		return nil, opError("listen", l.addr, syscall.EADDRINUSE)
	}
	return l, nil
}

// DialContext is the method of net.Dialer.
func (n Network) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if !Inside() {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	from, to := address(cmp.Or(n.From, "127.0.0.1")+":0"), address(addr)
	if found, ok := listeners.Load(addr); ok {
		latency := func() time.Duration { return 0 }
		if n.Latency != nil {
			latency = func() time.Duration { return n.Latency(addr) }
		}
		l, up, down := found.(*listener), newStream(latency), newStream(latency)
		select {
		case l.conns <- &conn{in: up, out: down, local: to, remote: from}:
			conns.Add(2)
			return &conn{in: down, out: up, local: from, remote: to}, nil
		case <-ctx.Done():
			return nil, opError("dial", to, ctx.Err())
		case <-l.closed:
		}
	}
	return nil, opError("dial", to, syscall.ECONNREFUSED)
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: addr, Err: err}
}

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

type listener struct {
	addr   address
	conns  chan net.Conn
	closed chan struct{}
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, opError("accept", l.addr, net.ErrClosed)
	}
}

func (l *listener) Close() error {
	if listeners.CompareAndDelete(l.addr.String(), l) {
		close(l.closed)
	}
	return nil
}

// window is the number of bytes that have arrived unread from which a write blocks. net.Pipe has no
// buffer: two ends that write at the same time would block each other.
const window = 256 << 10

// stream is one direction of a connection.
type stream struct {
	changed        *sync.Cond
	unread         bytes.Buffer
	reader, writer end

	latency func() time.Duration
	// inTransit is the number of bytes at the end of unread that have not arrived yet.
	inTransit int
	// lastArrival is when the last byte arrives; zero before the first.
	lastArrival time.Time
}

type end struct {
	closed   bool
	deadline time.Time
}

func newStream(latency func() time.Duration) *stream {
	return &stream{changed: sync.NewCond(new(sync.Mutex)), latency: latency}
}

// arrived returns the number of bytes that can be read. The lock is held.
func (s *stream) arrived() int { return s.unread.Len() - s.inTransit }

// delay keeps the last n bytes from the reader for the time of the latency. The lock is held.
func (s *stream) delay(n int) {
	latency := s.latency()
	s.lastArrival = time.Now().Add(latency)
	if latency == 0 {
		return
	}
	s.inTransit += n
	time.AfterFunc(latency, func() { s.update(func() { s.inTransit -= n }) })
}

// update runs fn under the lock and wakes both ends.
func (s *stream) update(fn func()) {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	fn()
	s.changed.Broadcast()
}

// await blocks one end until it is ready, closed or past its deadline. The lock is held.
func (s *stream) await(e *end, ready func() bool) error {
	for {
		switch {
		case e.closed:
			return net.ErrClosed
		case !e.deadline.IsZero() && time.Until(e.deadline) <= 0:
			return os.ErrDeadlineExceeded
		case ready():
			return nil
		case e.deadline.IsZero():
			s.changed.Wait()
		default:
			timer := time.AfterFunc(time.Until(e.deadline), func() { s.update(func() {}) })
			s.changed.Wait()
			timer.Stop()
		}
	}
}

type conn struct {
	in, out       *stream
	local, remote address
}

// LocalAddr returns a *net.TCPAddr, from which a server sees that it is a loopback address.
func (c *conn) LocalAddr() net.Addr {
	addr, _ := netip.ParseAddrPort(string(c.local))
	return net.TCPAddrFromAddrPort(addr)
}

func (c *conn) RemoteAddr() net.Addr { return c.remote }

// State is for socket.StateOf.
func (c *conn) State() socket.State {
	s := c.in
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	return socket.State{
		Closed: s.reader.closed || (s.writer.closed && s.inTransit == 0),
		Idle:   max(time.Since(s.lastArrival), 0),
	}
}

// InProcess is for socket.PeerUser.
func (*conn) InProcess() {}

func (c *conn) Read(b []byte) (n int, err error) {
	s := c.in
	s.update(func() {
		err = s.await(&s.reader, func() bool { return s.arrived() > 0 || (s.writer.closed && s.inTransit == 0) })
		switch {
		case err != nil:
			err = opError("read", c.remote, err)
		case s.unread.Len() == 0:
			err = io.EOF
		default:
			n, err = s.unread.Read(b[:min(len(b), s.arrived())])
		}
	})
	return n, err
}

func (c *conn) Write(b []byte) (n int, err error) {
	s := c.out
	s.update(func() {
		err = s.await(&s.writer, func() bool { return s.arrived() < window || s.reader.closed })
		switch {
		case err != nil:
			err = opError("write", c.remote, err)
		case s.reader.closed:
			err = opError("write", c.remote, syscall.EPIPE)
		default:
			n, err = s.unread.Write(b)
			s.delay(n)
		}
	})
	return n, err
}

func (c *conn) Close() error {
	c.in.update(func() {
		if !c.in.reader.closed {
			conns.Add(-1)
		}
		c.in.reader.closed = true
	})
	c.out.update(func() { c.out.writer.closed = true })
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.reader.deadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writer.deadline = t })
	return nil
}

// LookupHost is the method of net.Resolver. In a bubble every host is its own address.
func (Network) LookupHost(ctx context.Context, host string) ([]string, error) {
	if !Inside() {
		return net.DefaultResolver.LookupHost(ctx, host)
	}
	return []string{host}, nil
}
