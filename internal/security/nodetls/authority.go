package nodetls

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"fmt"
	"math/big"
	"time"
)

// purpose separates the authority's key from other keys derived from the same secret. It must
// never change: nodes of all versions derive the same authority.
const purpose = "authority of the cluster's nodes, version 1"

// Certificates derived from the secret do not expire, because the clock of a machine that has
// just started may be wrong. They are revoked by replacing the secret.
var (
	always  = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	forever = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	anyTime = func() time.Time { return always.AddDate(1, 0, 0) }
)

// authority signs the certificates of nodes. The same secret gives the same authority on every
// node.
type authority struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

func newAuthority(seed []byte) (*authority, error) {
	key := ed25519.NewKeyFromSeed(seed)
	id := sha256.Sum256(key.Public().(ed25519.PublicKey))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "Konsul cluster " + hex.EncodeToString(id[:8])},
		SubjectKeyId: id[:20],
		NotBefore:    always, NotAfter: forever,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign,
	}
	cert, err := sign(template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("making the cluster's authority: %w", err)
	}
	return &authority{cert: cert, key: key}, nil
}

// issue creates a key and a certificate for a node.
func (a *authority) issue(nodeID string) (*tls.Certificate, error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("making a key for node %s: %w", nodeID, err)
	}
	cert, err := sign(&x509.Certificate{
		Subject:   pkix.Name{CommonName: nodeID},
		DNSNames:  []string{Name},
		NotBefore: always, NotAfter: forever,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, a.cert, public, a.key)
	if err != nil {
		return nil, fmt.Errorf("making a certificate for node %s: %w", nodeID, err)
	}
	return &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, nil
}

func sign(template, parent *x509.Certificate, public any, key ed25519.PrivateKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
