package apicall

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/security/pemfile"
)

// openAuthorities reads cfg.CAFile, and returns cfg with those authorities in its TLS settings. The
// file is nil if there is none to follow: a pipe has its content once.
func openAuthorities(cfg Config) (Config, *pemfile.File, error) {
	if cfg.CAFile == "" {
		return cfg, nil, nil
	}
	if cfg.HTTPClient != nil {
		return cfg, nil, errors.New("Config.CAFile has no effect together with Config.HTTPClient: " +
			"set the authorities in its transport")
	}
	file := &pemfile.File{Path: cfg.CAFile}
	content, err := file.Read()
	if err != nil {
		return cfg, nil, fmt.Errorf("Config.CAFile: %w", err)
	}
	if !IsRegularFile(cfg.CAFile) {
		file = nil
	}
	return cfg.trusting(content.Pool), file, nil
}

// trusting returns a copy of cfg with other authorities.
func (cfg Config) trusting(roots *x509.CertPool) Config {
	cfg.TLS = cmp.Or(cfg.TLS.Clone(), new(tls.Config))
	cfg.TLS.RootCAs = roots
	return cfg
}

// followingTransport replaces its transport when the file of authorities changes. The authorities
// of a tls.Config are fixed, and its callbacks cannot verify a node instead, because they do not
// get the IP address that the certificate must have.
type followingTransport struct {
	file    *pemfile.File
	build   func(Config) http.RoundTripper
	current atomic.Pointer[http.RoundTripper]

	mu     sync.Mutex
	cfg    Config // of current
	readAt time.Time
}

// followAuthorities returns a transport that begins with first, which must use cfg.
func (c *Caller) followAuthorities(
	cfg Config, first http.RoundTripper, build func(Config) http.RoundTripper,
) http.RoundTripper {
	if c.authorities == nil {
		return first
	}
	t := &followingTransport{file: c.authorities, build: build, cfg: cfg, readAt: time.Now()}
	t.current.Store(&first)
	return t
}

// RoundTrip implements http.RoundTripper.
func (t *followingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	t.refresh()
	return (*t.current.Load()).RoundTrip(req)
}

// refresh reads the file at most once a second. Other requests wait for it, because after an idle
// time the nodes may already have certificates of the new authority.
func (t *followingTransport) refresh() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.readAt) < readEvery {
		return
	}
	content, _ := t.file.Read() // after an error the last authorities stay
	t.readAt = time.Now()
	if content.Pool == t.cfg.TLS.RootCAs {
		return
	}
	t.cfg = t.cfg.trusting(content.Pool)
	next := t.build(t.cfg)
	old := t.current.Swap(&next)
	closeIdle(*old) // the other connections close when their requests end
}

// CloseIdleConnections is for http.Client.
func (t *followingTransport) CloseIdleConnections() { closeIdle(*t.current.Load()) }

func closeIdle(t http.RoundTripper) { (&http.Client{Transport: t}).CloseIdleConnections() }
