package cluster

import (
	"context"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore"
)

// redirector finds members at new addresses while there is no leader.
//
// Only a leader can change an address in the configuration. If a majority has moved, the election
// needs the new addresses first. So a node without a leader redirects its own connections.
type redirector struct {
	*env
	store   configurationStore
	members *memberTable
	poller  *poller
	// moved has the members that respond at another address than that of the configuration.
	moved *peer.Redirects
}

// findMoved redirects the connections to those of the nodes that are members with a new address.
func (r *redirector) findMoved(ctx context.Context, nodes []foundNode) {
	servers, records, err := r.members.configuration()
	if err != nil {
		return
	}
	var wg sync.WaitGroup
	for _, s := range nodes {
		member, _ := find(servers, s.status.NodeID, "")
		if member != nil && member.Address != s.status.Address && s.status.ClusterID == r.store.ClusterID() {
			wg.Go(func() {
				r.redirect(ctx, *member, s.status.Address, r.members.directoryOf(member.ID, records[member.ID]))
			})
		}
	}
	wg.Wait()
}

// redirect sends the connections to a member to addr, if that member has moved there. addr comes
// from a status, which can be forged, so only responses over internal/peer count. directory is the
// member's directory id, "" if it is not known.
func (r *redirector) redirect(ctx context.Context, member raftstore.Server, addr, directory string) {
	if _, err := r.poller.ask(ctx, member); err == nil {
		return // a process at another address is a copy; see checkCopy
	}
	info, err := r.poller.ask(ctx, raftstore.Server{ID: member.ID, Address: addr})
	switch {
	case err != nil:
		r.notices.log(hclog.Warn, "moved "+member.ID,
			"a member does not respond at its new address", "member", member.ID, "address", addr, "error", err)
	case directory != "" && info.Incarnation != directory:
		r.notices.log(hclog.Warn, "other directory "+member.ID,
			"ignoring a node that has the id of a member and another data directory",
			"member", member.ID, "address", addr)
	case info.Address == addr && !info.Removed:
		r.log.Info("found a member at a new address",
			"member", member.ID, "address", addr, "old_address", member.Address)
		r.moved.Set(member.ID, addr)
	}
}

// dropRedirects removes the redirects to former members, and those whose address the configuration
// has by now.
func (r *redirector) dropRedirects() {
	r.moved.DeleteFunc(func(id, addr string) bool {
		member, _ := find(r.store.Servers(), id, "")
		return member == nil || member.Address == addr
	})
}
