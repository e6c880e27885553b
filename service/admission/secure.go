package admission

import (
	"cmp"
	"crypto/tls"
	"slices"

	"github.com/neogan74/konsul/internal/outbound"
)

// One connection may use HTTP/2 for each http2Size bytes of Config.MaxMemory, and at least
// minHTTP2. Each of them can keep 2 to 5 MB that no quota counts: a stream takes memory before its
// handler runs, and after it until the response is read.
const http2Size, minHTTP2 = 1 << 20, 16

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
		c.secure.Store(true)
		c.header.Store(c.header.Load() / 8) // a hello takes much less memory than a header
		allowed := !slices.Contains(hello.SupportedProtos, "h2") || c.beginHTTP2()
		if allowed {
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

// beginHTTP2 counts the connection for the limit of HTTP/2, and reports whether it is within it.
func (c *conn) beginHTTP2() bool {
	acquired := c.pools.http2.TryAcquire(1)
	if acquired {
		c.endHeader()
		c.http2.Store(true)
	}
	return acquired
}
