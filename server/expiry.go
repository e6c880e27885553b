package server

import (
	"crypto/x509"
	"iter"
	"sync"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/expiry"
	"github.com/neogan74/konsul/internal/security/pemfile"
)

// monitorCertificates returns the monitor of all certificates that the node uses. The store must be
// open.
func (s *Server) monitorCertificates() expiry.Monitor {
	var logins loginAuthorities
	return func() []expiry.Source {
		api, clientCA := s.creds.api.FirstToExpire()
		peer, peerCA := s.creds.peers.FirstToExpire()
		tokens, _ := s.store.FSM().ACL()
		return []expiry.Source{
			{Use: "api", Name: "tls.cert_file", First: api},
			{Use: "client_ca", Name: "tls.client_ca_file", First: clientCA},
			{Use: "peer", Name: "tls.peer.cert_file", First: peer},
			{Use: "peer_ca", Name: "tls.peer.ca_file", First: peerCA},
			logins.source(tokens.LoginRules()),
		}
	}
}

// loginAuthorities caches the parsed CA certificates of the login rules, because each GET /health
// needs them.
type loginAuthorities struct {
	mu    sync.Mutex
	first map[*acl.LoginRule]*x509.Certificate
}

// source returns the rule whose CA certificate expires first.
func (l *loginAuthorities) source(rules iter.Seq[*acl.LoginRule]) expiry.Source {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.first
	l.first = map[*acl.LoginRule]*x509.Certificate{}
	source := expiry.Source{Use: "login_ca"}
	for rule := range rules {
		cert, ok := known[rule]
		if !ok {
			cert = pemfile.FirstToExpire([]byte(rule.CA))
		}
		l.first[rule] = cert
		if cert != nil && (source.First == nil || cert.NotAfter.Before(source.First.NotAfter)) {
			source.Name = "the login rule " + rule.Name
			source.First = cert
		}
	}
	return source
}
