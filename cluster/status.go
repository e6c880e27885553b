package cluster

import (
	"context"
	"slices"

	"github.com/neogan74/konsul/client/wire"

	"github.com/neogan74/konsul/raftstore"
)

// Status returns this node's view of itself and its cluster, even before it belongs to one. It
// takes at most about a second.
func (m *Manager) Status(ctx context.Context) Status {
	s := m.ownStatus()
	peers, infos := m.askPeers(ctx)
	s.Peers = peers
	s.Backup = backupStatus(peers, infos)
	s.FailureTolerance = FailureTolerance(s.Peers)
	return s
}

// ownStatus is Status without the other members.
func (m *Manager) ownStatus() Status {
	s := Status{
		ClusterID:       m.store.ClusterID(),
		NodeID:          m.cfg.NodeID,
		State:           m.state(),
		Term:            m.store.Term(),
		CommitIndex:     m.store.CommitIndex(),
		AppliedIndex:    m.store.AppliedIndex(),
		Address:         m.cfg.RaftAddr,
		APIAddress:      m.cfg.APIAddr,
		Incarnation:     m.store.Incarnation(),
		HasState:        m.store.HasState(),
		BootstrapExpect: m.cfg.BootstrapExpect,
		TLS:             m.cfg.TLS,
		Version:         m.cfg.Version,
		Format:          m.store.Format(),
		NewestFormat:    m.cfg.NewestFormat,
	}
	s.LastLogTerm, s.LastLogIndex = m.store.LastLog()
	s.LeaderID, s.LeaderAddr, _ = m.store.Leader()
	return s
}

func (m *Manager) state() string {
	if m.store.Removed() {
		return "removed"
	}
	if m.store.Diverged() != nil {
		return "diverged"
	}
	return m.store.State()
}

// LeaderInfo returns the leader and its API address, or raftstore.ErrNoLeader if this node knows no
// leader.
func (m *Manager) LeaderInfo() (wire.Leader, error) {
	id, addr, ok := m.store.Leader()
	if !ok || m.store.Removed() {
		return wire.Leader{}, raftstore.ErrNoLeader
	}
	info := wire.Leader{ID: id, Address: addr}
	if id == m.cfg.NodeID {
		info.APIAddress = m.cfg.APIAddr
		return info, nil
	}
	records, err := m.members.records()
	if err != nil {
		return wire.Leader{}, err
	}
	info.APIAddress = records[id].GetApiAddress()
	return info, nil
}

// Addresses returns the sorted Raft addresses of the members. It asks no other node. The result is
// empty if this node belongs to no cluster.
func (m *Manager) Addresses() (all []string) {
	for _, s := range m.store.Servers() {
		all = append(all, s.Address)
	}
	slices.Sort(all)
	return all
}

// Peers returns the members, sorted by id, this node included. It asks them in parallel; a member
// that does not respond within a second is not healthy. The result is empty if this node belongs to
// no cluster.
func (m *Manager) Peers(ctx context.Context) []Peer {
	peers, _ := m.askPeers(ctx)
	return peers
}

// askPeers is Peers. It also returns the response of each member, or nil, in the same order.
func (m *Manager) askPeers(ctx context.Context) ([]Peer, []*nodeInfo) {
	servers := m.store.Servers()
	if !m.store.HasState() {
		return []Peer{}, nil
	}
	records, err := m.members.records()
	if err != nil {
		m.log.Warn("cannot read member records", "error", err)
	}
	leader, _, _ := m.store.Leader()
	infos := m.poller.askServers(ctx, servers)
	peers := make([]Peer, len(servers))
	for i, s := range servers {
		peers[i] = Peer{
			ID: s.ID, Address: s.Address, APIAddress: records[s.ID].GetApiAddress(), Voter: s.Voter,
			Leader: s.ID == leader, LastContactMS: -1, Unreachable: infos[i] == nil,
		}
		if info := infos[i]; info != nil {
			p := &peers[i]
			p.Version = info.Version
			p.Format = info.Format
			p.DiskFull = info.DiskFull
			p.ClockOffsetMS = info.offset.Milliseconds()
			p.LastContactMS = info.LastContactMS
			p.AppliedIndex = info.Applied
			p.LastLogTerm = info.LastLogTerm
			p.LastLogIndex = info.LastLogIndex
			inTouch := info.LastContactMS >= 0 && info.LastContactMS < m.time.unhealthyAfter.Milliseconds()
			p.Diverged = info.Diverged
			p.DiskFreeBytes = info.DiskFree
			p.DiskWantedBytes = info.DiskWanted
			p.HistorySeconds = info.HistorySeconds
			p.HistoryQuietSeconds = info.HistoryQuietSeconds
			p.HistoryShortened = info.HistoryShortened
			p.HistoryFetching = info.HistoryFetching
			p.Behind = info.behind
			p.Stalled = info.Stalled
			p.Healthy = !info.Removed && !info.Diverged && (info.Leader || inTouch)
		}
	}
	return peers, infos
}
