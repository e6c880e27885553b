package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/neogan74/konsul/internal/security/pemfile"
)

const (
	authorityAge = 10 * 365 * 24 * time.Hour
	// skew is how far the clock of another machine may lag for it to accept a new certificate.
	skew = time.Hour
)

// Pair is a certificate and its private key, in PEM.
type Pair struct{ Cert, Key []byte }

// Authority signs certificates. Keys are ECDSA P-256, which every browser and TLS library
// supports.
type Authority struct {
	cert *x509.Certificate
	pem  []byte
	key  crypto.Signer
}

// NewAuthority creates an authority that is valid for ten years.
func NewAuthority() (Pair, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "Konsul authority " + rand.Text()[:8]},
		NotAfter:              time.Now().Add(authorityAge),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	return sign(template, nil)
}

// ParseAuthority parses the output of NewAuthority, or another authority.
func ParseAuthority(p Pair) (*Authority, error) {
	pair, err := pemfile.KeyPair(p.Cert, p.Key)
	if err != nil {
		return nil, err
	}
	key, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, errors.New("it is not the certificate of an authority")
	}
	return &Authority{cert: pair.Leaf, pem: p.Cert, key: key}, nil
}

// Server creates a certificate for a server with these names and IP addresses, and localhost.
// It is also valid for a client, because nodes send requests to each other. The authority's
// certificate follows it, so that the nodes of a cluster trust each other.
func (a *Authority) Server(names []string, age time.Duration) (Pair, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: names[0]},
		NotAfter:    time.Now().Add(age),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, name := range append([]string{"localhost", "127.0.0.1", "::1"}, names...) {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	return sign(template, a)
}

// Client creates a certificate for a client. It is not valid for a server.
func (a *Authority) Client(name string, age time.Duration) (Pair, error) {
	return sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(age), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, a)
}

// sign creates a key and its certificate; without an authority the certificate is self-signed.
func sign(template *x509.Certificate, by *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("making a key: %w", err)
	}
	template.NotBefore = time.Now().Add(-skew)
	if by == nil {
		by = &Authority{cert: template, key: key}
	}
	if template.NotAfter.After(by.cert.NotAfter) {
		template.NotAfter = by.cert.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, template, by.cert, key.Public(), by.key)
	if err != nil {
		return Pair{}, fmt.Errorf("signing the certificate: %w", err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("encoding the key: %w", err)
	}
	return Pair{
		Cert: append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), by.pem...),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}, nil
}
