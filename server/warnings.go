package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/server/config"
)

// openWarning is for the log and GET /health of a node whose Raft port accepts plain text from
// other machines.
const openWarning = "other machines can act as nodes of this cluster: " +
	"traffic between nodes may be plain text (tls.insecure, tls.peer.mode); " +
	repository.URL + "docs/tls.md#tls-between-nodes has the steps to TLS"

// ignoredTokens is for the log and GET /health of a node that serves requests without tokens in a
// cluster that has some.
const ignoredTokens = "the cluster has tokens, but this node serves every request without one: " +
	"set acl.enabled to true on this node, too, and restart it"

// emptyDNS is for the log and GET /health of a node whose DNS server may read no service.
const emptyDNS = "DNS finds no service, because no policy allows it to read one: " +
	"allow services and their nodes in the policy dns " +
	"(`konsul acl policy set dns`, " + repository.URL + "docs/tokens.md), or turn DNS off with an empty dns.addr"

// unknownFirstToken is for the log and GET /health of a node that was started with a new token file
// on old data, or whose first token was deleted, rotated or replaced by a restore.
const unknownFirstToken = "the secret that this node has read from %s (acl.bootstrap_token_file) is not a token of " +
	"this cluster: put a management token into the file or remove the option, and restart the node; " +
	"if you have no such token, see " + repository.URL + "docs/tokens.md#replace-a-lost-management-token"

// fewFiles is for the log and GET /health of a node whose limit of open files is below minFiles.
const fewFiles = "this node may open only %d files, so it accepts at most %d connections, " +
	"and a large store can run out of files: raise the hard limit to 32768 or more " +
	"(ulimit -Hn, LimitNOFILE of the systemd unit, or docker run --ulimit nofile), and restart the node"

// minFiles is about half of what docs/sizing.md advises. It is enough for 6,400 watches and
// 32 GB of data.
const minFiles = 16_000

// warnings returns the warnings of GET /health.
func (s *Server) warnings() []string {
	tokens, _ := s.store.FSM().ACL()
	return slices.Concat(s.startWarnings, s.tokenWarnings(tokens), s.expiry.Warnings())
}

// tokenWarnings describes the conflicts between the cluster's tokens and this node's configuration.
func (s *Server) tokenWarnings(tokens *acl.State) []string {
	if tokens.TokenCount() == 0 {
		return nil
	}
	if !s.cfg.ACL.Enabled {
		return []string{ignoredTokens}
	}
	var all []string
	file := s.cfg.ACL.BootstrapTokenFile
	if file != "" && tokens.Bootstrapped && !tokens.HasSecret(s.creds.firstToken) {
		all = append(all, fmt.Sprintf(unknownFirstToken, file))
	}
	if s.dns != nil && !tokens.ForDNS().FindsInstances() {
		all = append(all, emptyDNS)
	}
	return all
}

// logTokenWarnings logs a warning of tokenWarnings each time it appears, until ctx ends.
func (s *Server) logTokenWarnings(ctx context.Context) {
	var last []string
	for ctx.Err() == nil {
		tokens, changed := s.store.FSM().ACL()
		current := s.tokenWarnings(tokens)
		for _, w := range current {
			if !slices.Contains(last, w) {
				s.log.Warn(w)
			}
		}
		last = current
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// startWarnings returns the warnings that only a restart can end.
func startWarnings(cfg *config.Result) (all []string) {
	if cfg.PeerOpen() {
		all = append(all, openWarning)
	}
	if files := fair.MaxFiles(); files < minFiles {
		all = append(all, fmt.Sprintf(fewFiles, files, fair.MaxConnections()))
	}
	return all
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
	if err := s.creds.peers.Problem(); err != nil {
		return err
	}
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
