package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/raftstore"
)

// runAlone handles a node without join addresses: it forms a cluster of its own, or waits for
// SendJoin.
func (b *bootstrapper) runAlone() error {
	switch {
	case b.cfg.BootstrapExpect > 1:
		b.notices.log(hclog.Warn, "bootstrap",
			"bootstrap_expect is more than 1, but there are no join addresses to find the others",
			"bootstrap_expect", b.cfg.BootstrapExpect)
		return nil
	case b.cfg.BootstrapExpect == 0 || b.store.ClusterID() != "":
		b.notices.log(hclog.Info, "bootstrap", "no join addresses: waiting for `konsul cluster join`")
		return nil
	}
	return b.form(b.newValue(electorate{}, []BootstrapMember{b.self()}))
}

// finish stores the decided value, forms the cluster here if this node is a member, and sends the
// value to the other members.
func (b *bootstrapper) finish(ctx context.Context, value *BootstrapValue) error {
	err := b.form(value)
	if err != nil && !errors.Is(err, ErrMemberExists) {
		return err
	}
	b.notifyMembers(ctx, value)
	return err
}

// form makes this node one of the value's first members. Every member writes the same first
// configuration, so members may do this in any order and more than once.
//
// It returns ErrMemberExists if the member with this node's id has another data directory: that
// member may have votes and acknowledged writes that this directory does not have.
func (b *bootstrapper) form(value *BootstrapValue) error {
	b.formMu.Lock()
	defer b.formMu.Unlock()
	self := value.member(b.cfg.NodeID)
	if self != nil && self.Incarnation != b.store.Incarnation() && !b.store.HasState() {
		err := newDirectory(b.cfg.NodeID, value.ClusterID)
		b.faults.reportRefusal(err)
		return err
	}
	if err := b.votes.decide(value); err != nil {
		return err
	}
	if self == nil || b.store.HasState() {
		return nil
	}
	servers := make([]raftstore.Server, len(value.Members))
	for i, v := range value.Members {
		servers[i] = raftstore.Server{ID: v.ID, Address: v.Address, Voter: true}
	}
	if err := b.store.Bootstrap(value.ClusterID, value.Format, servers); err != nil {
		return fmt.Errorf("bootstrapping cluster %s: %w", value.ClusterID, err)
	}
	b.log.Info("bootstrapped", "cluster_id", value.ClusterID, "members", len(servers))
	return nil
}

// adopt stores the id of the cluster that has accepted this node's join. From then on this node
// accepts connections of the leader.
func (b *bootstrapper) adopt(resp JoinResponse) error {
	b.formMu.Lock()
	defer b.formMu.Unlock()
	if err := b.store.SetClusterID(resp.ClusterID); err != nil {
		return fmt.Errorf("storing cluster id %s: %w", resp.ClusterID, err)
	}
	if b.store.HasState() {
		return nil
	}
	if resp.Skipped != "" {
		if err := b.store.SetSkipped(resp.Skipped); err != nil {
			return fmt.Errorf("storing the skipped entries: %w", err)
		}
	}
	b.notices.log(hclog.Info, "join", "joined, waiting for the leader to reach this node", "cluster_id", resp.ClusterID,
		"leader", resp.LeaderID, "address", b.cfg.RaftAddr)
	return nil
}

// notifyMembers sends the decided value to the other members that have not formed the cluster yet,
// unless they have another data directory than the one that voted. announceLoop repeats it while
// there is no leader.
func (b *bootstrapper) notifyMembers(ctx context.Context, value *BootstrapValue) {
	addrs := slices.Clone(b.cfg.Join) // a certificate may have only the join name
	for _, v := range value.Members {
		_, err := baseURL(v.APIAddress)
		if err == nil && v.ID != b.cfg.NodeID && !slices.Contains(addrs, v.APIAddress) {
			addrs = append(addrs, v.APIAddress)
		}
	}
	var e electorate
	for _, s := range b.finder.discoverQuietly(ctx, addrs).nodes {
		if !s.status.HasState && value.has(s.status.NodeID, s.status.Incarnation) {
			e.candidates = append(e.candidates, s)
		}
	}
	b.askAll(ctx, e, BootstrapRequest{
		Phase:  PhaseDecide,
		From:   b.cfg.NodeID,
		Expect: b.cfg.BootstrapExpect,
		Value:  value,
	})
}

// self returns this node as a member of a new cluster.
func (b *bootstrapper) self() BootstrapMember {
	return BootstrapMember{
		ID:          b.cfg.NodeID,
		Address:     b.cfg.RaftAddr,
		APIAddress:  b.cfg.APIAddr,
		Incarnation: b.store.Incarnation(),
	}
}
