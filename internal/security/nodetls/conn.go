package nodetls

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/outbound"
)

var (
	// ErrPlainText means that the other node does not speak TLS.
	ErrPlainText = errors.New("the other node does not speak TLS")
	// ErrWithdrawn means that the other end's certificate is no longer accepted.
	ErrWithdrawn = errors.New("the other node's certificate is no longer accepted")
)

// Conn is a TLS connection to the node that the other end's certificate names.
type Conn struct {
	*tls.Conn
	Peer string

	creds *Credentials
	made  *material
	// verifiedBy is the material that last verified the certificate; withdrawn is when it was
	// rejected.
	verifiedBy atomic.Pointer[material]
	withdrawn  atomic.Pointer[mono.Instant]
}

// Permissive reports whether plain text is also allowed.
func (c *Credentials) Permissive() bool { return c.cfg.Permissive }

// Client runs the handshake of the dialling node, within the deadline of raw. It returns
// ErrPlainText if the other end closes the connection or responds without TLS.
func (c *Credentials) Client(raw net.Conn, nodeID string) (*Conn, error) {
	conn, err := c.handshake(raw, nodeID, tls.Client)
	var record tls.RecordHeaderError
	notTLS := errors.As(err, &record)
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	if notTLS || closed {
		return nil, fmt.Errorf("%w: %w", ErrPlainText, err)
	}
	return conn, err
}

// Server runs the handshake of the listening node. In permissive mode conn may be in plain
// text; then peer is "".
func (c *Credentials) Server(raw net.Conn, nodeID string) (conn net.Conn, peer string, err error) {
	if c.cfg.Permissive {
		var first [1]byte
		if _, err := io.ReadFull(raw, first[:]); err != nil {
			return nil, "", fmt.Errorf("reading the first byte: %w", err)
		}
		raw = &begun{Conn: raw, read: first[:]}
		if first[0] != recordHandshake {
			return raw, "", nil
		}
	}
	secured, err := c.handshake(raw, nodeID, tls.Server)
	if err != nil {
		return nil, "", err
	}
	return secured, secured.Peer, nil
}

// recordHandshake is the first byte of every TLS connection. The nodes' own protocol starts
// with another byte.
const recordHandshake = 22

// begun is a connection from which some bytes were already read.
type begun struct {
	net.Conn
	read []byte
}

func (b *begun) Read(p []byte) (int, error) {
	if len(b.read) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.read)
	b.read = b.read[n:]
	return n, nil
}

func (c *Credentials) handshake(
	raw net.Conn, nodeID string, side func(net.Conn, *tls.Config) *tls.Conn,
) (*Conn, error) {
	m := c.current.Load()
	cfg, err := m.config(nodeID)
	if err != nil {
		return nil, err
	}
	limited := outbound.Limit(raw, outbound.MaxHandshake)
	secured := side(limited, cfg)
	if err := secured.Handshake(); err != nil {
		return nil, c.explain(fmt.Errorf("TLS handshake: %w", err))
	}
	limited.SetLimit(outbound.Unlimited)
	conn := &Conn{
		Conn:  secured,
		Peer:  secured.ConnectionState().PeerCertificates[0].Subject.CommonName,
		creds: c,
		made:  m,
	}
	conn.verifiedBy.Store(m)
	return conn, nil
}

// Outdated reports whether a new connection would use other credentials.
func (c *Conn) Outdated() bool { return c.made != c.creds.current.Load() }

// Read implements net.Conn. It fails once the other end's certificate has been rejected for
// Grace.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, c.creds.explain(err) // the other end may refuse this node's certificate after the handshake
	}
	return n, c.accepted()
}

// Write implements net.Conn; see Read.
func (c *Conn) Write(b []byte) (int, error) {
	if err := c.accepted(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// Close implements net.Conn. It sends no TLS alert, which could block until the other end
// reads.
func (c *Conn) Close() error { return c.NetConn().Close() }

// accepted verifies the other end's certificate again after the credentials were replaced.
func (c *Conn) accepted() error {
	if now := c.creds.current.Load(); c.verifiedBy.Swap(now) != now {
		c.withdrawn.Store(nil)
		if now.check(c.ConnectionState().PeerCertificates, x509.ExtKeyUsageAny) != nil {
			c.withdrawn.Store(&now.since)
		}
	}
	if since := c.withdrawn.Load(); since != nil && since.Longer(Grace) {
		return ErrWithdrawn
	}
	return nil
}
