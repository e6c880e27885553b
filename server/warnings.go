package server

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/server/config"
)

// openWarning is for the log and GET /health of a node whose Raft port accepts plain text from
// other machines.
const openWarning = "other machines can act as nodes of this cluster: traffic between nodes may be plain text (tls.insecure, tls.peer.mode); docs/guides/node-tls.md has the steps to TLS"

// ignoredTokens is for the log and GET /health of a node that serves requests without tokens in a
// cluster that has some.
const ignoredTokens = "the cluster has tokens, but this node serves every request without one: set acl.enabled to true " +
	"on this node, too, and restart it"

// emptyDNS is for the log and GET /health of a node whose DNS server may read no service.
const emptyDNS = "DNS finds no service, because no policy allows it to read one: allow services and their nodes in the policy dns " +
	"(konsul acl policy set dns, docs/guides/tokens.md), or turn DNS off with an empty dns.addr"

// warnings returns the warnings of GET /health.
func (s *Server) warnings() []string {
	all := configWarnings(s.cfg)
	tokens, _ := s.store.FSM().ACL()
	if w := s.tokenWarning(tokens); w != "" {
		all = append(all, w)
	}
	return all
}

// tokenWarning describes a conflict between the cluster's tokens and this node's configuration; ""
// if there is none.
func (s *Server) tokenWarning(tokens *acl.State) string {
	switch {
	case len(tokens.Tokens) == 0:
		return ""
	case !s.cfg.ACL.Enabled:
		return ignoredTokens
	case s.dns != nil && !tokens.ForDNS().FindsInstances():
		return emptyDNS
	}
	return ""
}

// logTokenWarnings logs the warning of tokenWarning each time it appears, until ctx ends.
func (s *Server) logTokenWarnings(ctx context.Context) {
	last := ""
	for ctx.Err() == nil {
		tokens, changed := s.store.FSM().ACL()
		w := s.tokenWarning(tokens)
		if w != "" && w != last {
			s.log.Warn(w)
		}
		last = w
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// configWarnings returns the warnings that depend on the configuration only.
func configWarnings(cfg *config.Result) []string {
	if cfg.PeerOpen() {
		return []string{openWarning}
	}
	return nil
}

// registerOpen registers a metric for openWarning.
func registerOpen(cfg *config.Result, reg prometheus.Registerer) error {
	open := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "konsul_peer_plaintext_allowed",
		Help: "1 if other machines can act as nodes, because traffic between nodes may be plain text.",
	})
	if cfg.PeerOpen() {
		open.Set(1)
	}
	return reg.Register(open)
}

// trouble returns a problem that does not keep the node from serving.
func (s *Server) trouble() error {
	if s.creds.api != nil {
		if err := s.creds.api.Problem(); err != nil {
			return err
		}
	}
	if err := s.audit.Trouble(); err != nil {
		return err
	}
	return s.schedule.Status().Err
}
