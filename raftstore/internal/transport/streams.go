package transport

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/peer"
)

const (
	// ioTimeout bounds one exchange of raft messages; installing a snapshot gets
	// as much for every 256 KiB.
	ioTimeout = 10 * time.Second
	// dialTimeout is short so that a node is reached soon after the network recovers.
	dialTimeout = 2 * time.Second
	maxPool     = 3
	// slowest is the lowest rate of a link, in bytes a second, that is supported: each
	// exchange gets ioTimeout plus the time that its bytes need at this rate.
	slowest = 64 << 10
	// installTimeout is how much longer the leader waits for the response to a snapshot if the
	// follower responds to heartbeats. A snapshot is compressed, so its size does not tell how long
	// the follower needs to install it.
	installTimeout = 10 * time.Minute
	// snapshotSuffix ends the address of a connection for a snapshot; see snapshotPeerAt.
	snapshotSuffix = "\x00snapshot"
)

// streams is raft's stream layer on the port shared with internal/peer. It records the
// connections it dialled, so that Close can end exchanges in progress: raft waits for them
// when it shuts down.
type streams struct {
	*peer.Listener
	dialer *peer.Dialer
	// open ends at Close.
	open    context.Context
	endOpen context.CancelFunc
	// responds reports whether a follower responds to heartbeats.
	responds func(raft.ServerID) bool

	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

var _ raft.StreamLayer = (*streams)(nil)

func newStreams(l *peer.Listener, d *peer.Dialer) *streams {
	s := &streams{Listener: l, dialer: d, conns: make(map[net.Conn]struct{})}
	s.open, s.endOpen = context.WithCancel(context.Background())
	return s
}

// Accept implements net.Listener. It waits for Close: see Transport.accept.
func (s *streams) Accept() (net.Conn, error) {
	<-s.open.Done()
	return nil, net.ErrClosed
}

// Dial implements raft.StreamLayer.
func (s *streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	// Close fails each exchange, and some are then repeated. A stop must not wait for their
	// handshakes with a frozen node.
	if s.open.Err() != nil {
		return nil, net.ErrClosed
	}
	ctx, cancel := context.WithTimeout(s.open, min(timeout, max(dialTimeout, s.dialer.MinTimeout)))
	defer cancel()
	target, snapshot := strings.CutSuffix(string(address), snapshotSuffix)
	id, addr, _ := strings.Cut(target, "\x00") // see peerAt
	conn, err := s.dialer.DialNode(ctx, id, addr, peer.KindRaft)
	if err != nil {
		return nil, err
	}
	d := &dialled{Conn: outbound.Limit(conn, maxResponse), s: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	s.conns[d] = struct{}{}
	if snapshot {
		return &installing{dialled: d, responds: func() bool { return s.responds(raft.ServerID(id)) }}, nil
	}
	return d, nil
}

// peerAt adds the id of the intended node to its address. Raft counts a response for the server it
// asked, even if another node responds there (members may have exchanged addresses; it may even be
// this node itself).
func peerAt(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "\x00" + addr
}

// snapshotPeerAt is peerAt for a snapshot, which gets a new connection with a longer timeout.
func snapshotPeerAt(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return peerAt(id, addr) + snapshotSuffix
}

// Close implements net.Listener. Idempotent.
func (s *streams) Close() error {
	s.endOpen()
	s.dropDialled()
	return s.Listener.Close()
}

func (s *streams) dropDialled() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.conns {
		_ = conn.(*dialled).Conn.Close()
	}
}

// maxResponse bounds the response of one exchange, in bytes. It has a few numbers and addresses,
// but raft would decode one of any size.
const maxResponse = 16 << 10

// dialled is a connection that this node has opened. It leaves streams.conns when raft closes it.
// Its deadlines allow for the size of messages.
type dialled struct {
	*outbound.Conn
	s *streams

	mu               sync.Mutex
	responseDeadline time.Time     // the deadline of the response, without the time for sending
	sending          time.Duration // time that the bytes written since responseDeadline was set need
}

// SetReadDeadline begins the wait for the next response in a pipeline. Its message is already
// written, but may still be on its way.
func (d *dialled) SetReadDeadline(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.expectResponseLocked(t.Add(d.sending))
	return d.Conn.SetReadDeadline(d.responseDeadline)
}

// SetDeadline begins an exchange outside a pipeline.
func (d *dialled) SetDeadline(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.expectResponseLocked(t)
	return d.Conn.SetDeadline(t)
}

// expectResponseLocked gives the next response its own limits in time and in bytes.
func (d *dialled) expectResponseLocked(deadline time.Time) {
	d.responseDeadline = deadline
	d.sending = 0
	d.SetLimit(d.Received() + maxResponse)
}

// Write ends when the other side reads nothing for too long.
func (d *dialled) Write(b []byte) (int, error) {
	need := time.Duration(len(b)) * time.Second / slowest
	d.mu.Lock()
	d.sending += need
	err := d.Conn.SetWriteDeadline(time.Now().Add(ioTimeout + need))
	if err == nil {
		err = d.Conn.SetReadDeadline(d.responseDeadline.Add(d.sending))
	}
	d.mu.Unlock()
	if err != nil {
		return 0, err
	}
	return d.Conn.Write(b)
}

func (d *dialled) Close() error {
	d.s.mu.Lock()
	delete(d.s.conns, d)
	d.s.mu.Unlock()
	return d.Conn.Close()
}

// installing is the connection of a snapshot. The follower responds only when it has installed the
// snapshot, and after a timeout raft would send it again, forever.
type installing struct {
	*dialled
	responds func() bool
	extended time.Duration
}

// Read extends the deadline while the follower responds to heartbeats, by at most installTimeout.
func (c *installing) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || c.extended >= installTimeout || !c.responds() {
			return n, err
		}
		c.extended += ioTimeout
		if err := c.Conn.SetReadDeadline(time.Now().Add(ioTimeout)); err != nil {
			return 0, err
		}
	}
}
