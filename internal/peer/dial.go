package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/internal/socket"
)

const (
	// userTimeout closes a connection whose sent data is not acknowledged for this long,
	// because the machine is gone.
	userTimeout = 5 * time.Second
	dialTimeout = 3 * time.Second
)

// Network provides listeners and connections. Tests have one in memory.
type Network interface {
	Listen(network, addr string) (net.Listener, error)
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

type systemNetwork struct{ net.Dialer }

func (*systemNetwork) Listen(network, addr string) (net.Listener, error) {
	return net.Listen(network, addr)
}

func orTCP(n Network) Network {
	if n == nil {
		return &systemNetwork{}
	}
	return n
}

// Dialer opens connections to other nodes and performs the handshake.
type Dialer struct {
	Identity Identity
	// TLS is nil for plain text.
	TLS *nodetls.Credentials
	// Network is nil for TCP.
	Network Network
	// MinTimeout raises shorter limits for the duration of a dial, for slow networks.
	MinTimeout time.Duration
	// Wrap is for tests of network faults; nil for none.
	Wrap WrapFunc
	// Redirects is nil for none.
	Redirects *Redirects
}

// Dial connects to addr for kind and returns the other node's id. The host
// name is looked up each time: addresses may change.
func (d *Dialer) Dial(ctx context.Context, addr string, kind Kind) (net.Conn, string, error) {
	conn, certified, err := d.secure(ctx, addr)
	if err != nil {
		return nil, "", err
	}
	return d.introduce(conn, addr, certified, kind)
}

// DialNode is Dial for node id. It returns ErrWrongNode if addr leads to another node, as an
// outdated DNS record can. Use it for every connection that is kept.
func (d *Dialer) DialNode(ctx context.Context, id, addr string, kind Kind) (net.Conn, error) {
	to, ok := d.Redirects.Get(id)
	if !ok {
		return d.dialNode(ctx, id, addr, kind)
	}
	conn, err := d.dialNode(ctx, id, to, kind)
	if err != nil {
		d.Redirects.to.CompareAndDelete(id, to)
	}
	return conn, err
}

func (d *Dialer) dialNode(ctx context.Context, id, addr string, kind Kind) (net.Conn, error) {
	conn, found, err := d.Dial(ctx, addr, kind)
	if err != nil {
		return nil, err
	}
	if found != id {
		_ = conn.Close()
		return nil, fmt.Errorf("%w: %s leads to node %s instead of %s: check the address and its DNS record",
			ErrWrongNode, addr, found, id)
	}
	return conn, nil
}

// IsListening reports whether a process listens at addr, even one that is paused or would refuse
// this node's handshake. It returns false if the connection fails or does not open before the
// deadline of ctx. A proxy may accept a connection for a process that has exited, and then closes
// it. So the result is true only if the connection stays open until that deadline.
func (d *Dialer) IsListening(ctx context.Context, addr string) bool {
	conn, err := d.connect(ctx, addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1)) // a node sends nothing before the caller's handshake
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}

// formOver is Dial for KindForming over a connection to addr that is open already.
func (d *Dialer) formOver(ctx context.Context, raw net.Conn, addr string) (conn net.Conn, err error) {
	err = bound(ctx, raw)
	if err != nil {
		return nil, err
	}
	if d.TLS == nil {
		_ = raw.Close()
		return nil, fmt.Errorf("%w: %s only accepts nodes with the secret of its cluster: "+
			"set tls.cluster_key_file to a copy of that file", ErrHandshake, addr)
	}
	secured, err := d.TLS.Client(raw, d.Identity.NodeID())
	if err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("securing connection to %s: %w", addr, err)
	}
	conn, _, err = d.introduce(secured, addr, secured.Peer, KindForming)
	return conn, err
}

func (d *Dialer) introduce(conn net.Conn, addr, certified string, kind Kind) (net.Conn, string, error) {
	h := hello{kind: kind, clusterID: d.Identity.ClusterID(), nodeID: d.Identity.NodeID()}
	id, err := greet(conn, h, certified)
	if err != nil {
		_ = conn.Close()
		return nil, "", fmt.Errorf("introducing this node to %s: %w", addr, err)
	}
	return conn, id, nil
}

// secure connects, with TLS if this node uses it. certified is the node id from the other end's
// certificate, "" in plain text.
func (d *Dialer) secure(ctx context.Context, addr string) (conn net.Conn, certified string, err error) {
	raw, err := d.connect(ctx, addr)
	if err != nil || d.TLS == nil {
		return raw, "", err
	}
	secured, err := d.TLS.Client(raw, d.Identity.NodeID())
	if err == nil {
		return secured, secured.Peer, nil
	}
	_ = raw.Close()
	if d.TLS.Permissive() && errors.Is(err, nodetls.ErrPlainText) {
		raw, err = d.connect(ctx, addr)
		return raw, "", err
	}
	return nil, "", fmt.Errorf("securing connection to %s: %w", addr, err)
}

// connect returns a connection with a deadline for the handshakes.
func (d *Dialer) connect(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := orTCP(d.Network).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connecting to node at %s: %w", addr, err)
	}
	tune(conn)
	conn = socket.Wrap(conn)
	if d.Wrap != nil {
		wrapped, err := d.Wrap(conn, addr)
		if err != nil {
			_ = conn.Close()
			return nil, fmt.Errorf("connecting to node at %s: %w", addr, err)
		}
		conn = wrapped
	}
	return conn, bound(ctx, conn)
}

// bound sets the deadline for the handshakes. It closes conn if that fails.
func bound(ctx context.Context, conn net.Conn) error {
	deadline := time.Now().Add(handshakeTimeout)
	if t, ok := ctx.Deadline(); ok && t.Before(deadline) {
		deadline = t
	}
	if err := conn.SetDeadline(deadline); err != nil {
		_ = conn.Close()
		return fmt.Errorf("setting handshake deadline: %w", err)
	}
	return nil
}

// tune sets options that detect a dead peer. Their failure only delays the detection.
func tune(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	_ = tcp.SetNoDelay(true)
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
		Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3,
	})
	boundUnacknowledged(tcp, userTimeout)
}
