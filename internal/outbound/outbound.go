// Package outbound bounds what the remote end of a connection can send. A limit on the body of a
// response is not enough: certificates, headers and redirects arrive before it. Certificates cost
// the most, because crypto/tls accepts 256 KiB of them and parses them before it verifies them.
//
// It is mostly for the connections that a node opens. Listeners use it for the certificates of
// their clients.
package outbound

import (
	"errors"
	"fmt"
	"math"
	"net"
	"sync/atomic"
)

const (
	// MaxHandshake is the limit in bytes for a TLS handshake. A usual one has less than 8 KiB. The
	// rest is for a certificate with hundreds of names, or a long list of authorities for clients.
	MaxHandshake = 32 << 10
	// HandshakeCost is the most memory, in bytes, that one byte of a handshake takes while the
	// connection is open. An empty name of 2 bytes in a certificate becomes a url.URL.
	HandshakeCost = 80
	// Unlimited is the limit for a connection whose reader has bounds of its own.
	Unlimited = math.MaxInt64
)

// ErrTooMuch means that the remote end has exceeded a limit.
var ErrTooMuch = errors.New("the remote end sends too much data")

// Conn is a connection from which a limited number of bytes can be read. Wrap it in TLS, so that
// the handshake counts too.
type Conn struct {
	net.Conn
	limit, received atomic.Int64
}

// Limit returns a connection whose Read fails with ErrTooMuch after limit bytes.
func Limit(conn net.Conn, limit int64) *Conn {
	c := &Conn{Conn: conn}
	c.SetLimit(limit)
	return c
}

// SetLimit replaces the limit, usually after the handshake. The bytes that were read before count,
// too. It may be called during a Read.
func (c *Conn) SetLimit(limit int64) { c.limit.Store(limit) }

// Received returns the number of bytes that were read.
func (c *Conn) Received() int64 { return c.received.Load() }

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	limit := c.limit.Load()
	left := limit - c.received.Load()
	if left <= 0 {
		return 0, tooMuch(limit)
	}
	n, err := c.Conn.Read(b[:min(int64(len(b)), left)])
	c.received.Add(int64(n))
	return n, err
}

func tooMuch(limit int64) error {
	return fmt.Errorf("%w: the limit is %d bytes", ErrTooMuch, limit)
}
