package transport

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// accept serves the streams that other nodes open, until the listener is closed.
func (t *Transport) accept() {
	for {
		conn, node, err := t.Listener.Accept()
		if err != nil {
			return
		}
		from := raft.ServerID(node)
		in := &accepted{Conn: conn, stall: t.StallTimeout, activity: &t.activity, ended: make(chan struct{})}
		in.check = func() error { return t.refuseNonMember(from) }
		t.inbound.add(from, 1)
		t.wg.Go(func() {
			t.serve(in, from)
			remaining := t.inbound.add(from, -1)
			if remaining == 0 {
				t.replaceIfExited(from)
			}
		})
	}
}

// inbound counts the connections that each node has open to this one.
type inbound struct {
	mu   sync.Mutex
	open map[raft.ServerID]int
}

// add changes a node's count by delta, and returns the result.
func (in *inbound) add(id raft.ServerID, delta int) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.open[id] += delta
	if in.open[id] == 0 {
		delete(in.open, id)
	}
	return in.open[id]
}

// has reports whether a node has an open connection.
func (in *inbound) has(id raft.ServerID) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.open[id] > 0
}

// serve passes the messages of one connection on until it ends. Raft's transport does not say which
// connection a message came from, so each connection has a transport of its own.
func (t *Transport) serve(conn *accepted, from raft.ServerID) {
	one := &oneStream{addr: t.Listener.Addr(), conns: make(chan net.Conn, 1), closed: make(chan struct{})}
	reader := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  one,
		Timeout: ioTimeout,
		Logger:  t.log,
	})
	defer func() {
		conn.endActivity()
		_ = conn.Close()
		_ = reader.Close() // never fails
	}()
	reader.SetHeartbeatHandler(func(rpc raft.RPC) { t.heartbeat(from, rpc) })
	one.conns <- conn
	for {
		select {
		case rpc := <-reader.Consumer():
			if hasData(rpc.Command) {
				conn.beginActivity()
			}
			t.take(from, rpc)
		case <-conn.ended:
			return
		case <-t.stop:
			return
		}
	}
}

// oneStream is a stream layer with a single accepted connection.
type oneStream struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
}

var _ raft.StreamLayer = (*oneStream)(nil)

// Accept implements net.Listener.
func (s *oneStream) Accept() (net.Conn, error) {
	select {
	case conn := <-s.conns:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (s *oneStream) Addr() net.Addr { return s.addr }

// Close implements net.Listener. Raft's transport calls it once.
func (s *oneStream) Close() error {
	close(s.closed)
	return nil
}

// Dial implements raft.StreamLayer. Messages to other nodes go through Transport.
func (*oneStream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}

// accepted is a connection that another node has opened. It is closed when its sender stops for
// stall in the middle of a message. Raft's main goroutine reads a snapshot, and does not vote
// meanwhile: a leader that freezes while it sends one would keep the others from electing the next.
type accepted struct {
	net.Conn
	stall time.Duration
	check func() error // refuses the sender
	begun bool         // part of a message has arrived, and the response is not sent yet
	once  sync.Once
	ended chan struct{} // closed by Close

	activity *activity
	active   atomic.Bool // activity counts the current message
}

func (a *accepted) beginActivity() {
	a.activity.begin()
	a.active.Store(true)
}

func (a *accepted) endActivity() {
	wasActive := a.active.Swap(false)
	if wasActive {
		a.activity.end()
	}
}

func (a *accepted) Read(b []byte) (int, error) {
	if a.begun {
		a.activity.last.Set(time.Now()) // the previous read returned only a part of the message
		if err := a.SetReadDeadline(time.Now().Add(a.stall)); err != nil {
			return 0, err
		}
	}
	a.begun = true
	n, err := a.Conn.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = a.Close() // raft tries to read the rest
	}
	if n > 0 { // on every read: the sender may have been removed since the last one
		if err := a.check(); err != nil {
			_ = a.Close()
			return 0, err
		}
	}
	return n, err
}

// Write responds to a message. The next one may come at any time.
func (a *accepted) Write(b []byte) (int, error) {
	a.begun = false
	a.endActivity()
	if err := a.SetReadDeadline(time.Time{}); err != nil {
		return 0, err
	}
	return a.Conn.Write(b)
}

// Close implements net.Conn. Idempotent.
func (a *accepted) Close() error {
	a.once.Do(func() { close(a.ended) })
	return a.Conn.Close()
}
