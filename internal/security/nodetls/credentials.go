// Package nodetls implements TLS between the nodes of a cluster and authenticates them.
// internal/security/DESIGN.md describes the certificates and how credentials are replaced.
package nodetls

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/pemfile"
	"github.com/neogan74/konsul/internal/security/secretfile"
	"github.com/neogan74/konsul/internal/textfile"
)

// Name is a DNS name in the certificate of every node. Other certificates of the same authority
// lack it, so their owners cannot act as nodes. The node's id is the subject's common name.
const Name = "node.konsul"

// Grace is how long connections continue after the credentials of one end were withdrawn. It is
// longer than a request between nodes takes.
const Grace = 15 * time.Second

// Config names the files with a node's credentials: either the cluster's secret, or three files
// of the operator's own authority.
type Config struct {
	ClusterKey    string
	Cert, Key, CA string
	// Permissive is for the migration from plain text to TLS: the node also accepts plain text, and
	// uses it with a node that does not respond with TLS.
	Permissive bool
}

// Credentials authenticate a node and verify others. They are safe for concurrent use.
type Credentials struct {
	cfg     Config
	current atomic.Pointer[material]
}

// Open reads the files. Errors name the file and never quote it.
func Open(cfg Config) (*Credentials, error) {
	c := &Credentials{cfg: cfg}
	if _, err := c.Reload(); err != nil {
		return nil, err
	}
	return c, nil
}

// Reload reads the files again and reports whether they have changed. New connections use the
// new credentials. After an error nothing changes.
func (c *Credentials) Reload() (changed bool, err error) {
	read := c.cfg.readFiles
	if c.cfg.ClusterKey != "" {
		read = c.cfg.readSecret
	}
	next, err := read()
	if err != nil {
		return false, err
	}
	if old := c.current.Load(); old != nil {
		if old.sum == next.sum {
			return false, nil
		}
		if id := old.node(); id != "" {
			if _, err := next.config(id); err != nil {
				return false, err
			}
		}
	}
	next.since.Set(time.Now())
	c.current.Store(next)
	return true, nil
}

// Check returns an error if the credentials are not those of the node with this id.
func (c *Credentials) Check(nodeID string) error {
	_, err := c.current.Load().config(nodeID)
	return err
}

// BindsIDs reports whether a node can use no other id than that of its certificate. The holder of
// the cluster's secret can use any id, and so can any caller in plain text. c may be nil.
func (c *Credentials) BindsIDs() bool {
	return c != nil && c.cfg.ClusterKey == "" && !c.cfg.Permissive
}

// FirstToExpire returns the certificate in use that expires first, for Config.Cert and for
// Config.CA. Both are nil with the cluster's secret, from which nothing expires. c may be nil.
func (c *Credentials) FirstToExpire() (own, authority *x509.Certificate) {
	if c == nil {
		return nil, nil
	}
	m := c.current.Load()
	return m.firstOwn, m.firstAuthority
}

// Problem returns an error if the node's certificate or its authority has expired since it was
// read. c may be nil.
func (c *Credentials) Problem() error {
	if c == nil || c.cfg.ClusterKey != "" {
		return nil
	}
	m := c.current.Load()
	if err := m.check(m.chain, x509.ExtKeyUsageAny); err != nil {
		return fmt.Errorf("other nodes refuse new connections with the certificate in tls.peer.cert_file: %w: "+
			"replace it and send SIGHUP before you restart any node", err)
	}
	return nil
}

// material is the content of the files at one time.
type material struct {
	sum   [sha256.Size]byte // of the content of all files
	roots *x509.CertPool
	issue func(nodeID string) (*tls.Certificate, error)
	now   func() time.Time // nil = the system clock
	since mono.Instant

	// These are nil with the cluster's secret.
	chain                    []*x509.Certificate // the node's own
	firstOwn, firstAuthority *x509.Certificate   // see FirstToExpire

	mu  sync.Mutex
	id  string // the node id that tls is for
	tls *tls.Config
}

// readSecret derives an authority from each secret in the file. The first one signs.
func (c Config) readSecret() (*material, error) {
	if err := secretfile.Check(c.ClusterKey); err != nil {
		return nil, err
	}
	keys, err := encryption.ReadKeyFile(c.ClusterKey)
	if err != nil {
		return nil, err
	}
	m := &material{roots: x509.NewCertPool(), now: anyTime}
	hash := sha256.New()
	for i, seed := range keys.Derive(purpose) {
		a, err := newAuthority(seed)
		if err != nil {
			return nil, err
		}
		if i == 0 {
			m.issue = a.issue
		}
		m.roots.AddCert(a.cert)
		hash.Write(a.cert.Raw)
	}
	m.sum = [sha256.Size]byte(hash.Sum(nil))
	return m, nil
}

// readFiles reads the certificates of the operator's own authority.
func (c Config) readFiles() (*material, error) {
	if err := secretfile.Check(c.Key); err != nil {
		return nil, err
	}
	var pem [3][]byte
	hash := sha256.New()
	for i, path := range []string{c.Cert, c.Key, c.CA} {
		b, err := textfile.Read(path, textfile.PEM)
		if err != nil {
			return nil, fmt.Errorf("reading the node's certificates: %w", err)
		}
		pem[i] = b
		part := sha256.Sum256(b)
		hash.Write(part[:])
	}
	cert, err := pemfile.KeyPair(pem[0], pem[1])
	if err != nil {
		return nil, fmt.Errorf("reading the node's certificate %s with the key %s: %w", c.Cert, c.Key, err)
	}
	m := &material{sum: [sha256.Size]byte(hash.Sum(nil))}
	m.roots, err = pemfile.Pool(pem[2])
	if err != nil {
		return nil, fmt.Errorf("reading the authorities in %s: %w", c.CA, err)
	}
	chain, err := x509.ParseCertificates(bytes.Join(cert.Certificate, nil))
	if err != nil {
		return nil, fmt.Errorf("reading the node's certificate %s: %w", c.Cert, err)
	}
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := m.check(chain, use); err != nil {
			return nil, fmt.Errorf("other nodes would not accept the certificate %s: %w", c.Cert, err)
		}
	}
	m.chain = chain
	m.firstOwn = pemfile.FirstToExpire(pem[0])
	m.firstAuthority = pemfile.FirstToExpire(pem[2])
	m.issue = func(nodeID string) (*tls.Certificate, error) {
		if name := cert.Leaf.Subject.CommonName; name != nodeID {
			return nil, fmt.Errorf("the certificate %s names node %q, but this is node %q: "+
				"the subject's common name must be the node's id (raft.node_id)", c.Cert, name, nodeID)
		}
		return &cert, nil
	}
	return m, nil
}

// check verifies that a certificate chain is that of a node.
func (m *material) check(chain []*x509.Certificate, use x509.ExtKeyUsage) error {
	opts := x509.VerifyOptions{Roots: m.roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{use}}
	if m.now != nil {
		opts.CurrentTime = m.now()
	}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(opts); err != nil {
		return err
	}
	return namesNode(chain[0])
}

// namesNode rejects the certificates of clients. VerifyHostname would accept a wildcard.
func namesNode(cert *x509.Certificate) error {
	var err error
	if !slices.Contains(cert.DNSNames, Name) {
		err = fmt.Errorf("it lacks the exact DNS name %s, which marks a node", Name)
	} else if cert.Subject.CommonName == "" {
		err = errors.New("its subject has no common name, which is the node's id")
	}
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: []*x509.Certificate{cert}, Err: err}
	}
	return nil
}

func (m *material) node() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id
}

// config returns the configuration for connections of the node with this id.
func (m *material) config(nodeID string) (*tls.Config, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tls != nil && m.id == nodeID {
		return m.tls, nil
	}
	own, err := m.issue(nodeID)
	if err != nil {
		return nil, err
	}
	m.id = nodeID
	m.tls = &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{*own},
		// Send it even to a node that does not know its authority, so that its log explains the
		// problem.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil },
		RootCAs:              m.roots, ClientCAs: m.roots,
		ServerName: Name, ClientAuth: tls.RequireAndVerifyClientCert,
		VerifyPeerCertificate: outbound.CheckUnused,
		VerifyConnection:      func(s tls.ConnectionState) error { return namesNode(s.PeerCertificates[0]) },
		// A resumed session would keep using withdrawn certificates.
		SessionTicketsDisabled: true,
		// Small first records help browsers; here they only add overhead.
		DynamicRecordSizingDisabled: true,
		Time:                        m.now,
	}
	return m.tls, nil
}
