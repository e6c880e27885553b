package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/raftstore"
)

// runAlone handles a node without join addresses: it forms a cluster of its own, or waits for
// SendJoin.
func (m *Manager) runAlone() error {
	switch {
	case m.cfg.BootstrapExpect > 1:
		m.notices.log(hclog.Warn, "bootstrap", "bootstrap_expect is more than 1, but there are no join addresses to find the others",
			"bootstrap_expect", m.cfg.BootstrapExpect)
		return nil
	case m.cfg.BootstrapExpect == 0 || m.store.ClusterID() != "":
		m.notices.log(hclog.Info, "bootstrap", "no join addresses: waiting for `konsul cluster join`")
		return nil
	}
	return m.form(&BootstrapValue{ClusterID: uuid.NewString(), Members: []BootstrapMember{m.self()}})
}

// finish stores the decided value, forms the cluster here if this node is a member, and sends the
// value to the other members.
func (m *Manager) finish(ctx context.Context, value *BootstrapValue) error {
	err := m.form(value)
	if err != nil && !errors.Is(err, ErrMemberExists) {
		return err
	}
	m.notifyMembers(ctx, value)
	return err
}

// form makes this node one of the value's first members. Every member writes the same first
// configuration, so members may do this in any order and more than once.
//
// It returns ErrMemberExists if the member with this node's id has another data directory: that
// member may have votes and acknowledged writes that this directory does not have.
func (m *Manager) form(value *BootstrapValue) error {
	m.formMu.Lock()
	defer m.formMu.Unlock()
	self := value.member(m.cfg.NodeID)
	if self != nil && self.Incarnation != m.store.Incarnation() && !m.store.HasState() {
		return m.newDirectory(value.ClusterID)
	}
	if err := m.votes.decide(value); err != nil {
		return err
	}
	if self == nil || m.store.HasState() {
		return nil
	}
	servers := make([]raftstore.Server, len(value.Members))
	for i, v := range value.Members {
		servers[i] = raftstore.Server{ID: v.ID, Address: v.Address, Voter: true}
	}
	if err := m.store.Bootstrap(value.ClusterID, servers); err != nil {
		return fmt.Errorf("bootstrapping cluster %s: %w", value.ClusterID, err)
	}
	m.log.Info("bootstrapped", "cluster_id", value.ClusterID, "members", len(servers))
	return nil
}

// adopt stores the id of the cluster that has accepted this node's join. From then on this node
// accepts connections of the leader.
func (m *Manager) adopt(resp JoinResponse) error {
	m.formMu.Lock()
	defer m.formMu.Unlock()
	if err := m.store.SetClusterID(resp.ClusterID); err != nil {
		return fmt.Errorf("storing cluster id %s: %w", resp.ClusterID, err)
	}
	if m.store.HasState() {
		return nil
	}
	if resp.Skipped != "" {
		if err := m.store.SetSkipped(resp.Skipped); err != nil {
			return fmt.Errorf("storing the skipped entries: %w", err)
		}
	}
	m.notices.log(hclog.Info, "join", "joined, waiting for the leader to reach this node", "cluster_id", resp.ClusterID,
		"leader", resp.LeaderID, "address", m.cfg.RaftAddr)
	return nil
}

// notifyMembers sends the decided value to the other members that have not formed the cluster yet,
// unless they have another data directory than the one that voted. announceLoop repeats it while
// there is no leader.
func (m *Manager) notifyMembers(ctx context.Context, value *BootstrapValue) {
	addrs := slices.Clone(m.cfg.Join) // a certificate may have only the join name
	for _, v := range value.Members {
		if _, err := baseURL(v.APIAddress); err == nil && v.ID != m.cfg.NodeID && !slices.Contains(addrs, v.APIAddress) {
			addrs = append(addrs, v.APIAddress)
		}
	}
	var f electorate
	for _, s := range m.discoverQuietly(ctx, addrs).nodes {
		if !s.status.HasState && value.has(s.status.NodeID, s.status.Incarnation) {
			f.candidates = append(f.candidates, s)
		}
	}
	m.askAll(ctx, f, BootstrapRequest{Phase: PhaseDecide, From: m.cfg.NodeID, Expect: m.cfg.BootstrapExpect, Format: m.cfg.NewestFormat, Value: value})
}

// self returns this node as a member of a new cluster.
func (m *Manager) self() BootstrapMember {
	return BootstrapMember{ID: m.cfg.NodeID, Address: m.cfg.RaftAddr, APIAddress: m.cfg.APIAddr, Incarnation: m.store.Incarnation()}
}
