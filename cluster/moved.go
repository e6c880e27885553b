package cluster

import (
	"context"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/raftstore"
)

// Only a leader can change an address in the configuration. If a majority has moved, the election
// needs the new addresses first. So a node without a leader redirects its own connections.

// findMoved redirects the connections to those of the nodes that are members with a new address.
func (m *Manager) findMoved(ctx context.Context, nodes []foundNode) {
	servers, records, err := m.configuration()
	if err != nil {
		return
	}
	var wg sync.WaitGroup
	for _, s := range nodes {
		member, _ := find(servers, s.status.NodeID, "")
		if member != nil && member.Address != s.status.Address && s.status.ClusterID == m.store.ClusterID() {
			wg.Go(func() { m.redirect(ctx, *member, s.status.Address, m.directoryOf(member.ID, records[member.ID])) })
		}
	}
	wg.Wait()
}

// redirect sends the connections to a member to addr, if that member has moved there. addr comes
// from a status, which can be forged, so only responses over internal/peer count. directory is the
// member's directory id, "" if it is not known.
func (m *Manager) redirect(ctx context.Context, member raftstore.Server, addr, directory string) {
	if _, err := m.ask(ctx, member); err == nil {
		return // a process at another address is a copy; see checkCopy
	}
	info, err := m.ask(ctx, raftstore.Server{ID: member.ID, Address: addr})
	switch {
	case err != nil:
		m.notices.log(hclog.Warn, "moved "+member.ID, "a member does not respond at its new address", "member", member.ID, "address", addr, "error", err)
	case directory != "" && info.Incarnation != directory:
		m.notices.log(hclog.Warn, "other directory "+member.ID, "ignoring a node that has the id of a member and another data directory", "member", member.ID, "address", addr)
	case info.Address == addr && !info.Removed:
		m.log.Info("found a member at a new address", "member", member.ID, "address", addr, "old_address", member.Address)
		m.moved.Set(member.ID, addr)
	}
}

// dropRedirects removes the redirects to former members, and those whose address the configuration
// has by now.
func (m *Manager) dropRedirects() {
	m.moved.DeleteFunc(func(id, addr string) bool {
		servers, err := m.store.Servers()
		member, _ := find(servers, id, "")
		return err == nil && (member == nil || member.Address == addr)
	})
}
