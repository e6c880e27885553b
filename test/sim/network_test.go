//go:build failpoints

package sim

import (
	"context"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/neogan74/konsul/internal/socket"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// clientIPs are the addresses from which clients connect, each equally often. So the pools of the
// nodes have one large owner and two small ones. Each node has another address.
var clientIPs = []string{"127.0.0.1", "127.0.0.1", "127.0.0.1", "127.0.0.2", "127.0.0.3"}

// nodeNetwork begins the address of each node.
const nodeNetwork = "127.0.1."

// network adds delays and faults to the connections of a bubble. As with TCP, no byte is lost: the
// receiver gets it late, or the connection breaks.
type network struct {
	// latency is the longest time that data takes on a sound link.
	latency time.Duration
	// distances, if not empty, puts the nodes into different zones or regions; see distance.
	distances []time.Duration

	mu     sync.Mutex
	faults []*linkFault
	// healed is closed and replaced when a fault ends.
	healed chan struct{}
}

// newNetwork returns the network of a run. In half of the runs the nodes are distant, so that their
// batches and messages overlap. That needs little variation of the latency.
func newNetwork(seed uint64) *network {
	const ms = time.Millisecond
	random := rand.New(rand.NewPCG(seed, 1))
	n := &network{latency: pick(random, ms, 5*ms, 20*ms), healed: make(chan struct{})}
	if random.IntN(2) == 0 {
		n.latency = ms
		n.distances = pick(random, [][]time.Duration{{5 * ms}, {20 * ms}, {ms, 10 * ms, 30 * ms}}...)
	}
	return n
}

// linkFault applies to the data from one IP address to another; "" stands for every address.
type linkFault struct {
	from, to string
	// cut holds back all data that has at least minSize bytes.
	cut     bool
	minSize int
	// dropConnects lets new connections wait, and reject refuses them.
	dropConnects, reject bool
	latency              time.Duration
	rate                 int // bytes per second; 0 = no limit
}

func (n *network) Cut(from, to Node) func() {
	return n.add(&linkFault{from: ipOf(from), to: ipOf(to), cut: true})
}

func (n *network) Slow(from, to Node, latency time.Duration, rate int) func() {
	return n.add(&linkFault{from: ipOf(from), to: ipOf(to), latency: latency, rate: rate})
}

func (w *bubbleWorld) LoseLarge(from, to Node) func() {
	return w.net.add(&linkFault{from: ipOf(from), to: ipOf(to), cut: true, minSize: largePacket})
}

func (w *bubbleWorld) Reset(a, b Node) {
	if p := a.(*node).process; p != nil {
		p.sockets.closeThoseWith(ipOf(b))
	}
}

func (w *bubbleWorld) Reject(a, b Node) func() {
	w.Reset(a, b)
	return w.net.add(&linkFault{from: ipOf(a), to: ipOf(b), reject: true},
		&linkFault{from: ipOf(b), to: ipOf(a), reject: true})
}

func (w *bubbleWorld) Unplug(n Node) func() {
	return w.net.add(&linkFault{from: ipOf(n), cut: true}, &linkFault{to: ipOf(n), cut: true})
}

func (w *bubbleWorld) DropConnects(n Node) func() {
	return w.net.add(&linkFault{to: ipOf(n), dropConnects: true})
}

func (f *linkFault) appliesTo(from, to string) bool {
	return (f.from == "" || f.from == from) && (f.to == "" || f.to == to)
}

func ipOf(n Node) string { return n.(*node).ip }

func hostOf(addr string) string {
	host, _, _ := strings.Cut(addr, ":")
	return host
}

// distance returns the time that data between two addresses takes besides the latency and the
// faults. Only nodes are distant from each other, and the more remote one decides.
func (n *network) distance(a, b string) time.Duration {
	if len(n.distances) == 0 || !strings.HasPrefix(a, nodeNetwork) || !strings.HasPrefix(b, nodeNetwork) {
		return 0
	}
	of := func(ip string) time.Duration { return n.distances[int(ip[len(ip)-1])%len(n.distances)] }
	return max(of(a), of(b))
}

func (n *network) add(faults ...*linkFault) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = append(n.faults, faults...)
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults = slices.DeleteFunc(n.faults, func(f *linkFault) bool { return slices.Contains(faults, f) })
		close(n.healed)
		n.healed = make(chan struct{})
	}
}

// link returns how long size bytes take from one address to another. If the link is cut, it also
// returns a channel that is closed when that may have changed.
func (n *network) link(from, to string, size int) (takes time.Duration, cut <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	takes = 1 + rand.N(n.latency)
	for _, f := range n.faults {
		if !f.appliesTo(from, to) {
			continue
		}
		if f.cut && size >= f.minSize {
			cut = n.healed
		}
		takes += f.latency
		if f.rate > 0 {
			takes += time.Second * time.Duration(size) / time.Duration(f.rate)
		}
	}
	return takes, cut
}

// connect returns the fate of a new connection: it is refused, or it must wait until a channel is
// closed, or neither.
func (n *network) connect(from, to string) (refused bool, wait <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, f := range n.faults {
		if !f.appliesTo(from, to) {
			continue
		}
		if f.dropConnects || (f.cut && f.minSize == 0) {
			return false, n.healed
		}
		refused = refused || f.reject
	}
	return refused, nil
}

// sockets are the listeners and connections of one process.
type sockets struct {
	bubble.Network
	net *network

	mu   sync.Mutex
	open map[interface{ Close() error }]struct{} // nil after closeAll
}

func (n *network) newSockets(ip string) *sockets {
	distance := func(addr string) time.Duration { return n.distance(ip, hostOf(addr)) }
	return &sockets{
		Network: bubble.Network{From: ip, Latency: distance}, net: n, open: map[interface{ Close() error }]struct{}{},
	}
}

// closeAll closes every socket as the kernel does when the process ends, and each later one.
func (s *sockets) closeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for socket := range s.open {
		_ = socket.Close()
	}
	s.open = nil
}

// closeThoseWith closes the connections from and to an IP address.
func (s *sockets) closeThoseWith(ip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for socket := range s.open {
		if c, ok := socket.(net.Conn); ok && hostOf(c.RemoteAddr().String()) == ip {
			_ = c.Close()
		}
	}
}

func (s *sockets) track(socket interface{ Close() error }) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		_ = socket.Close()
		return
	}
	s.open[socket] = struct{}{}
}

func (s *sockets) ended() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open == nil
}

func (s *sockets) Listen(network, addr string) (net.Listener, error) {
	if s.ended() { // the address belongs to the node's next process
		return nil, net.ErrClosed
	}
	l, err := s.Network.Listen(network, addr)
	if err != nil {
		return nil, err
	}
	s.track(l)
	return &listener{l, s}, nil
}

// DialContext waits until the link works. A connection needs only this direction to open, so that
// data can cross a link that is cut one way.
func (s *sockets) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	for {
		if s.ended() {
			return nil, &net.OpError{Op: "dial", Net: network, Err: net.ErrClosed}
		}
		refused, wait := s.net.connect(s.From, hostOf(addr))
		if refused {
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
		}
		if wait == nil {
			break
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
		}
	}
	c, err := s.Network.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return s.wrap(c), nil
}

type listener struct {
	net.Listener
	sockets *sockets
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.sockets.wrap(c), nil
}

func (s *sockets) wrap(c net.Conn) net.Conn {
	s.track(c)
	return &conn{Conn: c, sockets: s, from: hostOf(c.RemoteAddr().String()), changed: make(chan struct{}, 1)}
}

// conn holds incoming data back for as long as the link takes.
type conn struct {
	net.Conn
	sockets *sockets
	from    string

	// held and heldErr were read from Conn, and are due at a time. Only Read uses them.
	held    []byte
	heldErr error
	due     time.Time
	// window is the buffer of held. With it, a delay does not depend on the size of the reads.
	window [32 << 10]byte

	mu       sync.Mutex
	deadline time.Time
	closed   bool
	// changed wakes Read after a change of the two fields above.
	changed chan struct{}
}

func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if len(c.held) == 0 && c.heldErr == nil {
		n, err := c.Conn.Read(c.window[:])
		if os.IsTimeout(err) {
			return n, err
		}
		takes, _ := c.sockets.net.link(c.from, c.sockets.From, n)
		c.held, c.heldErr, c.due = c.window[:n], err, time.Now().Add(takes)
	}
	if err := c.awaitDelivery(); err != nil {
		return 0, &net.OpError{Op: "read", Net: "tcp", Addr: c.RemoteAddr(), Err: err}
	}
	n := copy(b, c.held)
	c.held = c.held[n:]
	return n, c.heldErr
}

// State includes the data that is held back, as the kernel of a paused process does.
func (c *conn) State() socket.State { return socket.StateOf(c.Conn) }

func (c *conn) awaitDelivery() error {
	for {
		c.mu.Lock()
		deadline, closed := c.deadline, c.closed
		c.mu.Unlock()
		_, cut := c.sockets.net.link(c.from, c.sockets.From, len(c.held))
		wait := time.Until(c.due)
		switch {
		case closed || c.sockets.ended():
			return net.ErrClosed
		case !deadline.IsZero() && time.Until(deadline) <= 0:
			return os.ErrDeadlineExceeded
		case cut != nil:
			wait = time.Second // to notice the end of the process
		case wait <= 0:
			return nil
		}
		if !deadline.IsZero() {
			wait = min(wait, time.Until(deadline))
		}
		select {
		case <-time.After(wait):
		case <-cut:
		case <-c.changed:
		}
	}
}

func (c *conn) change(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *conn) Close() error {
	c.change(func() { c.closed = true })
	c.sockets.mu.Lock()
	defer c.sockets.mu.Unlock()
	delete(c.sockets.open, c.Conn)
	return c.Conn.Close()
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.change(func() { c.deadline = t })
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) SetDeadline(t time.Time) error {
	c.change(func() { c.deadline = t })
	return c.Conn.SetDeadline(t)
}
