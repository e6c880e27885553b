package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/security/pemfile"
	"github.com/neogan74/konsul/internal/security/secretfile"
	"github.com/neogan74/konsul/internal/textfile"
)

// lookEvery is the interval at which the files, which are small, are read again.
const lookEvery = 10 * time.Second

// Options name the files of a node's API.
type Options struct {
	CertFile, KeyFile string
	// ClientCAFile has the authorities that sign clients' certificates; "" = clients need none.
	ClientCAFile string
	// RequireClient rejects clients without a certificate.
	RequireClient bool
	Logger        hclog.Logger
}

// Files are the certificates of a running node. New connections use changed files, unless they
// are invalid. Files is safe for concurrent use.
type Files struct {
	o   Options
	now atomic.Pointer[loaded]

	mu     sync.Mutex // held by Reload
	seen   [3][]byte  // the last content read, valid or not
	failed error      // why that content is not in use
}

// loaded is one version of the files.
type loaded struct {
	leaf   *x509.Certificate
	server *tls.Config
	client *tls.Config

	firstOwn, firstAuthority *x509.Certificate // see FirstToExpire
}

// Open reads the files.
func Open(o Options) (*Files, error) {
	f := &Files{o: o}
	contents, err := f.read()
	if err != nil {
		return nil, err
	}
	now, err := f.load(contents)
	if err != nil {
		return nil, err
	}
	f.seen = contents
	f.now.Store(now)
	return f, nil
}

// Server returns the configuration of a listener.
func (f *Files) Server() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return f.now.Load().server, nil },
	}
}

// Client returns the configuration for one request to another node. It uses this node's
// certificate and trusts the authorities of the system, those for clients, and those in this
// node's certificate file.
func (f *Files) Client() *tls.Config { return f.now.Load().client.Clone() }

// FirstToExpire returns the certificate in use that expires first, for CertFile and for
// ClientCAFile. It returns nil for a file that is not set. f may be nil.
func (f *Files) FirstToExpire() (own, authority *x509.Certificate) {
	if f == nil {
		return nil, nil
	}
	now := f.now.Load()
	return now.firstOwn, now.firstAuthority
}

// Problem returns an error for a problem with the certificate in use, or with newer files that are
// not in use.
func (f *Files) Problem() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed != nil {
		return fmt.Errorf("the certificate of the API was not replaced: %w", f.failed)
	}
	if err := current(f.now.Load().leaf); err != nil {
		return fmt.Errorf("the certificate of the API (tls.cert_file) %w: replace it", err)
	}
	return nil
}

// Watch calls Reload periodically until ctx ends.
func (f *Files) Watch(ctx context.Context) {
	for sleep.For(ctx, lookEvery) == nil {
		f.Reload()
	}
}

// Reload uses the files if they have changed and are valid.
func (f *Files) Reload() {
	f.mu.Lock()
	defer f.mu.Unlock()
	contents, err := f.read()
	tooEarly := errors.Is(f.failed, errNotYetValid) // the same content may be valid now
	if err == nil && !tooEarly && slices.EqualFunc(contents[:], f.seen[:], bytes.Equal) {
		return
	}
	f.seen = contents
	if err == nil {
		var next *loaded
		next, err = f.load(contents)
		if err == nil {
			err = current(next.leaf)
		}
		if err == nil {
			f.now.Store(next)
			f.failed = nil
			f.o.Logger.Info("reloaded the certificate of the API",
				"names", next.leaf.DNSNames, "expires", next.leaf.NotAfter)
			return
		}
		err = fmt.Errorf("%s: %w", f.o.CertFile, err)
	}
	if f.failed == nil || f.failed.Error() != err.Error() {
		f.o.Logger.Error("the certificate of the API was not replaced, the old one stays", "error", err)
	}
	f.failed = err
}

// read returns the contents of the certificate, key and client authority files. It refuses a key
// that other users can read.
func (f *Files) read() (contents [3][]byte, err error) {
	if err := secretfile.Check(f.o.KeyFile); err != nil {
		return contents, err
	}
	for i, path := range []string{f.o.CertFile, f.o.KeyFile, f.o.ClientCAFile} {
		if path == "" {
			continue
		}
		contents[i], err = textfile.Read(path, textfile.PEM)
		if err != nil {
			return [3][]byte{}, err
		}
	}
	return contents, nil
}

func (f *Files) load(contents [3][]byte) (*loaded, error) {
	pair, err := pemfile.KeyPair(contents[0], contents[1])
	if err != nil {
		return nil, fmt.Errorf("reading %s and %s: %w", f.o.CertFile, f.o.KeyFile, err)
	}
	server := &tls.Config{
		MinVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{pair},
		NextProtos:   []string{"h2", "http/1.1"},
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM(contents[0])
	if f.o.ClientCAFile != "" {
		server.ClientCAs, err = pemfile.Pool(contents[2])
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", f.o.ClientCAFile, err)
		}
		roots.AppendCertsFromPEM(contents[2])
		server.ClientAuth = tls.VerifyClientCertIfGiven
		if f.o.RequireClient {
			server.ClientAuth = tls.RequireAndVerifyClientCert
		}
		// The certificate of a resumed session would not be checked against new authorities.
		server.SessionTicketsDisabled = true
	}
	client := &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	}
	return &loaded{
		leaf: pair.Leaf, server: server, client: client,
		firstOwn: pemfile.FirstToExpire(contents[0]), firstAuthority: pemfile.FirstToExpire(contents[2]),
	}, nil
}

var errNotYetValid = errors.New("is not valid yet")

// current returns an error unless the certificate is valid now.
func current(leaf *x509.Certificate) error {
	now := time.Now()
	switch {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("has expired on %s", leaf.NotAfter.Format(time.DateOnly))
	case now.Before(leaf.NotBefore):
		return errNotYetValid
	}
	return nil
}
