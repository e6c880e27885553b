// Package certstest makes certificates for tests.
package certstest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/security/certs"
	"github.com/neogan74/konsul/internal/security/nodetls"
)

// Authority signs certificates for a test.
type Authority struct {
	File string // file with its certificate
	*certs.Authority
	dir string
	t   testing.TB
}

// Files are the paths of a certificate and its key.
type Files struct{ Cert, Key string }

// New creates an authority.
func New(t testing.TB) *Authority {
	t.Helper()
	pair := must(t)(certs.NewAuthority())
	ca, err := certs.ParseAuthority(pair)
	if err != nil {
		t.Fatal(err)
	}
	a := &Authority{Authority: ca, dir: t.TempDir(), t: t}
	a.File = a.Write("ca", pair).Cert
	return a
}

func must(t testing.TB) func(certs.Pair, error) certs.Pair {
	t.Helper()
	return func(p certs.Pair, err error) certs.Pair {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
}

// Node creates a certificate for a server on this machine.
func (a *Authority) Node(name string) Files {
	a.t.Helper()
	return a.Write(name, must(a.t)(a.Server([]string{name}, time.Hour)))
}

// Peer returns the credentials with which the node id connects to other nodes.
func (a *Authority) Peer(id string) *nodetls.Credentials {
	a.t.Helper()
	f := a.Write("peer-"+id, must(a.t)(a.Server([]string{id, nodetls.Name}, time.Hour)))
	creds, err := nodetls.Open(nodetls.Config{Cert: f.Cert, Key: f.Key, CA: a.File})
	if err != nil {
		a.t.Fatal(err)
	}
	return creds
}

// User creates a certificate for a client, which expires after age.
func (a *Authority) User(name string, age time.Duration) Files {
	a.t.Helper()
	return a.Write(name, must(a.t)(a.Client(name, age)))
}

// Write writes the files of a name, or replaces them.
func (a *Authority) Write(name string, p certs.Pair) Files {
	a.t.Helper()
	f := Files{Cert: filepath.Join(a.dir, name+".pem"), Key: filepath.Join(a.dir, name+"-key.pem")}
	for path, text := range map[string][]byte{f.Cert: p.Cert, f.Key: p.Key} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			a.t.Fatal(err)
		}
	}
	return f
}

// Trust returns the configuration of a client that trusts a and uses the given certificate, if
// any.
func (a *Authority) Trust(shown ...Files) *tls.Config {
	a.t.Helper()
	text, err := os.ReadFile(a.File)
	if err != nil {
		a.t.Fatal(err)
	}
	cfg := &tls.Config{RootCAs: x509.NewCertPool()}
	cfg.RootCAs.AppendCertsFromPEM(text)
	for _, f := range shown {
		pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
		if err != nil {
			a.t.Fatal(err)
		}
		// Send it whatever authorities the server names.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return cfg
}

// Padded returns the certificate of f, followed by one that no authority has signed. That one has
// a number of URIs, which take 3 bytes each in a handshake and much more when they are parsed.
func (a *Authority) Padded(f Files, uris int) tls.Certificate {
	a.t.Helper()
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		a.t.Fatal(err)
	}
	template := &x509.Certificate{URIs: slices.Repeat([]*url.URL{{Path: "a"}}, uris)}
	padding, err := x509.CreateCertificate(rand.Reader, template, template, pair.Leaf.PublicKey, pair.PrivateKey)
	if err != nil {
		a.t.Fatal(err)
	}
	pair.Certificate = append(pair.Certificate, padding)
	return pair
}

// RequireBounded checks that one end of a handshake enforces the limits of package outbound.
// handshake presents a certificate to that end, and returns its error.
func (a *Authority) RequireBounded(f Files, handshake func(tls.Certificate) error) {
	a.t.Helper()
	if err := handshake(a.Padded(f, 1)); err != nil {
		a.t.Fatalf("a small unused certificate: %v", err)
	}
	for uris, want := range map[int]string{1000: "its chain does not need", 20000: "the limit is 32768 bytes"} {
		err := handshake(a.Padded(f, uris))
		if err == nil || !strings.Contains(err.Error(), want) {
			a.t.Fatalf("an unused certificate with %d URIs: got the error %v, want %q", uris, err, want)
		}
	}
}
