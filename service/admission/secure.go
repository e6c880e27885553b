package admission

import (
	"cmp"
	"crypto/tls"
	"slices"

	"github.com/neogan74/konsul/internal/outbound"
)

// Behind TLS, a conn cannot tell what net/http makes of the bytes that it reads. So the number of
// connections in a costly state is bounded, in addition to the budget.
const (
	// secureGrowth is how many bytes of memory a byte of a header may take, if its fields are tiny.
	secureGrowth = 16
	// maxHeaders bounds the connections that wait for the rest of a header after smallHeader bytes.
	maxHeaders, smallHeader = 512, 1 << 10
	// One connection may use HTTP/2 for each http2Size bytes of the budget, and at least minHTTP2.
	// Each of them can keep 2 to 5 MB: a stream takes memory before its handler runs, and after it
	// until the response is read.
	http2Size, minHTTP2 = 1 << 20, 16
)

// Secure returns the configuration of TLS for the connections of a listener. It is cfg, but offers
// only HTTP/1.1 while too many connections use HTTP/2, and bounds the certificates of clients.
func Secure(cfg *tls.Config) *tls.Config {
	limited := cfg.Clone()
	limited.GetConfigForClient = func(hello *tls.ClientHelloInfo) (chosen *tls.Config, err error) {
		if cfg.GetConfigForClient != nil {
			chosen, err = cfg.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
		}
		c := unwrap(hello.Conn)
		if c == nil {
			return chosen, nil
		}
		if used := cmp.Or(chosen, cfg); used.ClientAuth != tls.NoClientCert {
			chosen = c.limitCertificates(used)
		}
		offersHTTP2 := slices.Contains(hello.SupportedProtos, "h2")
		if c.endHello(offersHTTP2) {
			return chosen, nil
		}
		chosen = cmp.Or(chosen, cfg).Clone()
		chosen.NextProtos = []string{"http/1.1"}
		return chosen, nil
	}
	return limited
}

// limitCertificates bounds the handshake until the client's certificates are verified. It returns
// the configuration for it.
func (c *conn) limitCertificates(cfg *tls.Config) *tls.Config {
	c.source = outbound.Limit(c.Conn, outbound.MaxHandshake)
	limited := cfg.Clone()
	if limited.VerifyPeerCertificate == nil {
		limited.VerifyPeerCertificate = outbound.CheckUnused
	}
	limited.VerifyConnection = func(state tls.ConnectionState) error {
		c.source = c.Conn
		if cfg.VerifyConnection == nil {
			return nil
		}
		return cfg.VerifyConnection(state)
	}
	return limited
}

// endHello ends the first message of the handshake, and reports whether the client may use all the
// protocols that it offers.
func (c *conn) endHello(http2 bool) bool {
	c.header.Store(0)
	c.endHeader()
	if !http2 {
		return true
	}
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	if c.closed.Load() || c.l.http2 >= max(int(c.l.memory.size/http2Size), minHTTP2) {
		return false
	}
	c.l.http2++
	c.http2 = true
	return true
}

// awaitHeader counts c for maxHeaders.
func (c *conn) awaitHeader() {
	if c.longHeader.Swap(true) {
		return
	}
	var displaced *conn
	c.l.mu.Lock()
	if !c.closed.Load() {
		displaced, _ = c.l.headers.Displace(c, *c.tenant.Load(), maxHeaders)
	}
	c.l.mu.Unlock()
	if displaced != nil {
		_ = displaced.Conn.Close()
	}
}

// endHeader releases what an unfinished header has taken.
func (c *conn) endHeader() {
	c.reservation.release()
	if c.longHeader.Swap(false) {
		c.l.mu.Lock()
		defer c.l.mu.Unlock()
		c.l.headers.Remove(c)
	}
}
