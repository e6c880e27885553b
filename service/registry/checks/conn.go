package checks

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/persistence/record"
)

const (
	// maxReceived bounds the bytes that a run reads from all its connections.
	maxReceived = 96 << 10
	// maxRead bounds one read, so that TLS does not read far into a body that the run ignores.
	maxRead = 4 << 10
	// maxIntermediates bounds the certificates from which a chain is built.
	maxIntermediates = 8

	// connectionCost is the memory of a connection's buffers and goroutines, in bytes.
	connectionCost = 96 << 10
	// responseCost is the most memory that one byte of a response takes. A header of 4 bytes
	// becomes an entry of a map.
	responseCost = 32
)

var (
	errConfined    = errors.New("a check connects to this address only if a token with checks: write has registered it")
	errConnections = fmt.Errorf("the target makes the check connect more than %d times", 1+maxRedirects)
	errNoSlots     = errors.New("no memory is free for the response")
)

// reserveFunc raises the memory of a run to a total in bytes, and reports whether it has succeeded.
type reserveFunc func(memory int64) bool

// reserveKey is the context key of a run's reserveFunc.
type reserveKey struct{}

// charge reserves more memory for the run.
func (r *probe) charge(memory int64) error {
	total := r.memory.Add(memory)
	reserve, ok := r.ctx.Value(reserveKey{}).(reserveFunc)
	if !ok {
		return nil
	}
	reserved := reserve(total)
	if !reserved {
		return errNoSlots
	}
	return nil
}

// meteredConn reserves memory for the bytes that it reads, before anything can parse them.
type meteredConn struct {
	*outbound.Conn
	run   *probe
	limit int64        // what was left of maxReceived when the connection was opened
	cost  atomic.Int64 // of one byte
}

func (r *probe) meter(conn net.Conn) *meteredConn {
	limit := maxReceived - r.received.Load()
	c := &meteredConn{Conn: outbound.Limit(conn, limit), run: r, limit: limit}
	c.cost.Store(responseCost)
	return c
}

func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), maxRead)])
	c.run.received.Add(int64(n))
	if err := c.run.charge(int64(n) * c.cost.Load()); err != nil {
		return 0, err
	}
	return n, err
}

// dialTCP tests the addresses of a confined check after the host name is resolved.
func dialTCP(ctx context.Context, resolver *net.Resolver, c *record.Check, addr string) (net.Conn, error) {
	d := net.Dialer{Resolver: resolver}
	if c.Confined {
		d.Control = func(_, resolved string, _ syscall.RawConn) error {
			if to, err := netip.ParseAddrPort(resolved); err != nil || !command.MayConnect(c.Host(), to.Addr()) {
				return errConfined
			}
			return nil
		}
	}
	return d.DialContext(ctx, "tcp", addr)
}

// openNameServer returns a connection that ends with the run. Go's resolver would keep it for
// seconds after a timeout, so checks with short timeouts could use up the node's files.
func (r *probe) openNameServer(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := r.dialNameServer(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(r.ctx, func() { _ = conn.Close() })
	if strings.HasPrefix(network, "udp") { // the resolver reads it into one small buffer
		return conn, nil
	}
	return r.meter(conn), nil
}

// open returns a connection that ends with the run. With secure it completes a TLS handshake, in
// which it offers the protocols.
func (r *probe) open(addr string, secure bool, protocols ...string) (net.Conn, error) {
	opened := r.connections.Add(1)
	if opened > 1+maxRedirects { // HTTP/2 repeats a request that the target refuses
		return nil, errConnections
	}
	if err := r.charge(connectionCost); err != nil {
		return nil, err
	}
	raw, err := r.dial(r.ctx, &net.Resolver{PreferGo: r.preferGo, Dial: r.openNameServer}, r.check, addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(r.ctx, func() { _ = raw.Close() })
	conn := r.meter(raw)
	if !secure {
		return conn, nil
	}
	return r.handshake(conn, protocols)
}

func (r *probe) handshake(conn *meteredConn, protocols []string) (net.Conn, error) {
	conn.SetLimit(min(conn.limit, outbound.MaxHandshake))
	conn.cost.Store(outbound.HandshakeCost)
	secure := tls.Client(conn, &tls.Config{
		ServerName:         r.serverName(),
		NextProtos:         protocols,
		InsecureSkipVerify: true, // verify replaces the default verification
		VerifyConnection:   r.verify,
	})
	if err := secure.HandshakeContext(r.ctx); err != nil {
		return nil, err
	}
	conn.SetLimit(conn.limit)
	conn.cost.Store(responseCost)
	return secure, nil
}

func (r *probe) serverName() string { return cmp.Or(r.check.TlsServerName, r.check.Host()) }

// verify verifies the target's certificate like crypto/tls, but with fewer intermediates.
func (r *probe) verify(s tls.ConnectionState) error {
	if r.check.TlsSkipVerify {
		return nil
	}
	options := x509.VerifyOptions{
		DNSName:       r.serverName(),
		Roots:         r.roots,
		Intermediates: intermediates(s.PeerCertificates[1:]),
	}
	if _, err := s.PeerCertificates[0].Verify(options); err != nil {
		return &tls.CertificateVerificationError{Err: err}
	}
	return nil
}

// intermediates returns the first certificates of a chain. Only one of them may repeat a subject,
// as a cross-signed authority does. With more, a target could make each run verify 100 signatures.
func intermediates(chain []*x509.Certificate) *x509.CertPool {
	certs := x509.NewCertPool()
	subjects := make(map[string]bool)
	repeated := false
	for _, c := range chain[:min(len(chain), maxIntermediates)] {
		if subjects[string(c.RawSubject)] {
			if repeated {
				continue
			}
			repeated = true
		}
		subjects[string(c.RawSubject)] = true
		certs.AddCert(c)
	}
	return certs
}
