package peer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/internal/socket"
)

// maxHandshakes bounds the connections whose handshake is not complete; see package fair. Nodes
// complete the handshake at once, so idle connections of other hosts cannot keep them out.
const maxHandshakes = 128

// WrapFunc adds a layer around a connection, below TLS. dialled is the address of an outgoing
// connection, "" for an accepted one.
type WrapFunc func(conn net.Conn, dialled string) (net.Conn, error)

// Options of a Listener.
type Options struct {
	// BindAddr is host:port to listen on; port 0 picks one.
	BindAddr string
	// AdvertiseAddr is the address at which other nodes reach this listener. It is used as
	// written and never resolved. Empty = the bound address.
	AdvertiseAddr string
	Identity      Identity
	// TLS is nil for plain text.
	TLS *nodetls.Credentials
	// Network is nil for TCP.
	Network Network
	// Wrap is for tests of network faults; nil for none.
	Wrap WrapFunc
	// Foreign, if set, is called before a member of another cluster is refused. The caller has
	// passed TLS like any node.
	Foreign func(nodeID, clusterID string)
	Logger  hclog.Logger
}

// Listener owns the TCP port for connections between nodes and dispatches each by its kind:
// Raft streams to Accept, requests to the Server.
type Listener struct {
	opts   Options
	ln     net.Listener
	server *Server
	raft   chan raftStream
	log    hclog.Logger

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	handshakes *fair.Connections // those in progress

	mu    sync.Mutex
	conns map[net.Conn]struct{}
	// asked has the pending probes of SameNodeAt; true = this listener received the probe itself.
	asked map[string]bool
}

// Listen binds the port. From then on, server handles requests.
func Listen(opts Options, server *Server) (*Listener, error) {
	if opts.TLS != nil {
		if err := opts.TLS.Check(opts.Identity.NodeID()); err != nil {
			return nil, err
		}
	}
	ln, err := orTCP(opts.Network).Listen("tcp", opts.BindAddr)
	if err != nil {
		return nil, fmt.Errorf("listening for other nodes on %s: %w", opts.BindAddr, err)
	}
	opts.AdvertiseAddr = cmp.Or(opts.AdvertiseAddr, ln.Addr().String())
	l := &Listener{
		opts: opts, ln: ln, server: server,
		raft:       make(chan raftStream),
		log:        opts.Logger,
		conns:      make(map[net.Conn]struct{}),
		asked:      make(map[string]bool),
		handshakes: fair.NewConnections(maxHandshakes),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.wg.Go(l.accept)
	return l, nil
}

// Addr is the advertised address as configured: a host name is not resolved.
func (l *Listener) Addr() net.Addr { return addr(l.opts.AdvertiseAddr) }

type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }

// raftStream is an accepted connection of KindRaft.
type raftStream struct {
	conn net.Conn
	node string
}

// Accept returns the next Raft stream and the id of the node that opened it; net.ErrClosed after
// Close.
func (l *Listener) Accept() (conn net.Conn, node string, err error) {
	select {
	case s := <-l.raft:
		return s.conn, s.node, nil
	case <-l.ctx.Done():
		return nil, "", net.ErrClosed
	}
}

// Close stops listening, closes every accepted connection and waits for the
// goroutines of this listener. Idempotent.
func (l *Listener) Close() error {
	l.cancel()
	err := l.ln.Close()
	l.DropConnections()
	l.wg.Wait()
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("closing listener: %w", err)
	}
	return nil
}

// DropConnections closes every accepted connection; the other nodes dial again.
func (l *Listener) DropConnections() {
	l.mu.Lock()
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close() // conn.Close takes the lock
	}
}

func (l *Listener) accept() {
	for {
		conn, err := l.ln.Accept()
		if err != nil {
			if l.ctx.Err() != nil {
				return
			}
			l.log.Warn("accepting a connection failed", "error", err)
			if sleep.For(l.ctx, 50*time.Millisecond) != nil {
				return
			}
			continue
		}
		l.wg.Add(1)
		l.start(conn, false)
	}
}

// Take serves a connection that another port of this node has accepted. Only nodes that form or
// join a cluster can use it.
func (l *Listener) Take(conn net.Conn) {
	l.mu.Lock()
	closed := l.ctx.Err() != nil
	if !closed {
		l.wg.Add(1)
	}
	l.mu.Unlock()
	if closed {
		_ = conn.Close()
		return
	}
	l.start(conn, true)
}

// start serves a connection in the background. If too many handshakes are in progress, it first
// closes the connection of another one.
func (l *Listener) start(conn net.Conn, taken bool) {
	l.handshakes.Add(conn, fair.Client("", conn.RemoteAddr().String()), 1)
	go l.serveConn(conn, taken)
}

// serveConn runs the handshake and then serves the connection or passes it to Accept. taken means
// that the connection is from another port.
func (l *Listener) serveConn(raw net.Conn, taken bool) {
	defer l.wg.Done()
	stop := context.AfterFunc(l.ctx, func() { _ = raw.Close() })
	conn, h, err := l.handshake(raw, taken)
	stop()
	l.handshakes.Remove(raw)
	if err != nil {
		_ = raw.Close()
		if l.ctx.Err() == nil {
			l.refused(raw.RemoteAddr(), err)
		}
		return
	}
	tracked := &trackedConn{Conn: conn, l: l}
	if !l.track(tracked) {
		_ = conn.Close()
		return
	}
	if h.kind != KindRaft {
		l.server.serve(l.ctx, tracked, h)
		return
	}
	select {
	case l.raft <- raftStream{tracked, h.nodeID}:
	case <-l.ctx.Done():
		_ = tracked.Close()
	}
}

// refused logs why a connection was closed. A refused certificate is logged here for the
// operator, because the refused node gets hardly any information.
func (l *Listener) refused(from net.Addr, err error) {
	level := hclog.Debug
	var cert *tls.CertificateVerificationError
	if errors.As(err, &cert) || errors.Is(err, nodetls.ErrUntrusted) {
		level = hclog.Warn
	}
	l.log.Log(level, "connection refused", "remote", from, "error", err)
}

func (l *Listener) handshake(raw net.Conn, taken bool) (net.Conn, hello, error) {
	tune(raw)
	raw = socket.Wrap(raw)
	if err := raw.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, hello{}, fmt.Errorf("setting handshake deadline: %w", err)
	}
	conn := raw
	certified := "" // the node id in the caller's certificate, if it uses TLS
	var err error
	if l.opts.Wrap != nil {
		conn, err = l.opts.Wrap(raw, "")
		if err != nil {
			return nil, hello{}, err
		}
	}
	if l.opts.TLS != nil {
		conn, certified, err = l.opts.TLS.Server(conn, l.opts.Identity.NodeID())
		if err != nil {
			return nil, hello{}, err
		}
	}
	h, err := receive(conn, l.opts.Identity, certified, kinds(taken, certified), func(h hello) {
		l.noteSameNode(h, raw.RemoteAddr())
		if l.opts.Foreign != nil && !taken && h.isForeignTo(l.opts.Identity.ClusterID()) {
			l.opts.Foreign(h.nodeID, h.clusterID)
		}
	})
	return conn, h, err
}

// kinds returns the kinds of connection that a node may open. Nodes of other clusters have to prove
// that they have the secret.
func kinds(taken bool, certified string) []Kind {
	var allowed []Kind
	if !taken {
		allowed = append(allowed, KindRaft, KindRPC)
	}
	if certified != "" {
		allowed = append(allowed, KindForming)
	}
	return allowed
}

func (l *Listener) track(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return false
	}
	l.conns[conn] = struct{}{}
	return true
}

// trackedConn is removed from the listener's set when it is closed.
type trackedConn struct {
	net.Conn
	l    *Listener
	once sync.Once
}

func (c *trackedConn) Close() error {
	c.once.Do(func() {
		c.l.mu.Lock()
		delete(c.l.conns, c)
		c.l.mu.Unlock()
	})
	return c.Conn.Close()
}
