package cluster

import (
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/raftstore"
)

// Joined reports whether this node is in its cluster's configuration according to its local state,
// and was not removed.
func (m *Manager) Joined() bool {
	return !m.store.Removed() && m.store.HasState() && m.members.has(m.cfg.NodeID)
}

// markRemoved makes this node stop serving. The mark is durable when it returns.
func (m *Manager) markRemoved() error {
	if m.store.Removed() {
		return nil
	}
	if err := m.store.MarkRemoved(); err != nil {
		return fmt.Errorf("recording the removal: %w", err)
	}
	m.logRemoved()
	return nil
}

func (m *Manager) logRemoved() {
	m.notices.log(hclog.Error, "removed", m.removedError().Error())
}

func (m *Manager) removedError() error {
	return fmt.Errorf("this node was removed from cluster %s and does not serve requests; to let it join again, "+
		"stop it, rename its data directory %s and start it; "+
		"keep the old directory until you have checked the cluster's data: %w",
		m.store.ClusterID(), m.cfg.DataDir, raftstore.ErrRemoved)
}

// announcement returns this node's own join request.
func (m *Manager) announcement(rejoin bool) JoinRequest {
	return JoinRequest{
		NodeID: m.cfg.NodeID, Address: m.cfg.RaftAddr, APIAddress: m.cfg.APIAddr,
		ClusterID: m.store.ClusterID(), Rejoin: rejoin, Incarnation: m.store.Incarnation(), Format: m.cfg.NewestFormat,
	}
}
