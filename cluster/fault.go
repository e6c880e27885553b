package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore"
)

// Fault returns an error if this node must not serve requests even though Raft may work: it was
// removed, it has diverged, the cluster refuses its join, or its join addresses lead to another
// cluster.
func (m *Manager) Fault() error {
	if err := m.store.Diverged(); err != nil {
		return err
	}
	if m.store.Removed() {
		return m.removedError()
	}
	m.faultMu.Lock()
	defer m.faultMu.Unlock()
	if m.refusal != nil && !m.store.HasState() {
		return m.refusal
	}
	return m.elsewhere
}

func (m *Manager) reportRefusal(err error) {
	m.faultMu.Lock()
	m.refusal = err
	m.faultMu.Unlock()
	m.notices.logEvery(m.time.alarm, hclog.Error, "refused", "this node cannot enter the cluster", "error", err)
}

// nonNodeResponded reports whether a program other than a node responded to a request. If not, the
// node at the address may be down.
func nonNodeResponded(err error) bool {
	var network *net.OpError
	refused := errors.As(err, &network) && network.Op == "dial"
	return !refused && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled)
}

// explainTLS returns a hint for the operator if only one of two nodes uses TLS, or one does not
// trust the other's certificate; "" for any other error.
func explainTLS(err error) string {
	var untrusted *tls.CertificateVerificationError
	var network *net.OpError
	switch {
	case errors.Is(err, peer.ErrNotSent) && !errors.Is(err, context.DeadlineExceeded): // the API was reached, and has handed the connection over
		return "the nodes do not accept each other: all nodes of a cluster need the same secret (tls.cluster_key_file), or certificates of the same authority (tls.peer)"
	case errors.Is(err, errSpeaksHTTPS):
		return "it uses HTTPS: write https:// before the address, or give this node a certificate, too (tls.cert_file)"
	case strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		return "it does not use HTTPS: write http:// before the address, or give that node a certificate, too (tls.cert_file)"
	case errors.As(err, &untrusted):
		return "its certificate is not trusted: it needs the name in the address, and an authority that is in this node's tls.cert_file or tls.client_ca_file, or the system's"
	case errors.As(err, &network) && network.Op == "remote error":
		return "it does not trust this node's certificate (tls.cert_file): its tls.client_ca_file needs the authority"
	}
	return ""
}

func (m *Manager) logForeign(s foundNode) {
	m.notices.logEvery(m.time.alarm, hclog.Error, "wrong cluster "+s.base, m.foreign(s).Error(), "address", s.base)
}

func (m *Manager) foreign(s foundNode) error {
	own := m.store.ClusterID()
	return fmt.Errorf("this node has the state of cluster %s, but the join address %s leads to cluster %s: correct the join addresses, "+
		"or, to give up the data of this node and join %s, stop it, clear its data directory and start it: %w",
		own, s.base, s.status.ClusterID, s.status.ClusterID, raftstore.ErrWrongCluster)
}

// checkJoinAddresses compares the cluster at the join addresses with this node's own until it finds
// a member of its own there. One such member is enough, even if other addresses lead to another
// cluster.
func (m *Manager) checkJoinAddresses(ctx context.Context) {
	for len(m.cfg.Join) > 0 && !m.store.Removed() {
		v := m.discoverQuietly(ctx, m.cfg.Join)
		var wrong error
		for _, s := range v.nodes {
			if id := s.status.ClusterID; id != "" && id != m.store.ClusterID() {
				m.logForeign(s)
				wrong = m.foreign(s)
			}
		}
		home := slices.ContainsFunc(v.nodes, func(s foundNode) bool { return s.status.ClusterID == m.store.ClusterID() })
		if home {
			wrong = nil
		}
		if wrong != nil || len(v.silent) == 0 || home { // an address that does not respond proves nothing
			m.faultMu.Lock()
			m.elsewhere = wrong
			m.faultMu.Unlock()
		}
		if home || (len(v.nodes) == 0 && len(v.silent) == 0) || sleep.For(ctx, m.time.joinCheck) != nil {
			return
		}
	}
}

// newDirectory reports that another data directory belongs to the member with this node's id.
func (m *Manager) newDirectory(clusterID string) error {
	err := newDirectory(m.cfg.NodeID, clusterID)
	m.reportRefusal(err)
	return err
}
