package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore"
)

// freeAddress frees the address of a joining node if it belongs to another member that no longer
// runs there. That is certain only if a different node responds at the address. A member that does
// not respond may come back.
//
// If the node at the address is new, the data directory of the member was cleared, and the member
// is removed. If the node is a member too (moved), machines have exchanged addresses: the other
// member is kept and will announce its new address. The same holds for a member that this node has
// found at another address.
func (m *Manager) freeAddress(ctx context.Context, other raftstore.Server, servers []raftstore.Server, moved bool) error {
	if other.ID == m.cfg.NodeID {
		return fmt.Errorf("%s is the address of node %s, the leader: %w", other.Address, other.ID, ErrAddressInUse)
	}
	if _, found := m.moved.Get(other.ID); found {
		moved = true
	} else if err := m.checkReplaced(ctx, other); err != nil {
		return err
	}
	if moved {
		m.log.Info("the address of a member now belongs to another member; waiting for its new address", "member", other.ID, "address", other.Address)
		addr := unknownAddress(other.ID)
		if err := m.audit("move", other.ID, addr, m.store.AddNonvoter(ctx, other.ID, addr)); err != nil {
			return fmt.Errorf("freeing the address %s: %w", other.Address, err)
		}
		return nil
	}
	if err := m.mayLoseVote(ctx, other, servers); err != nil {
		return fmt.Errorf("a different node responds at address %s of member %s, which cannot be removed: %w", other.Address, other.ID, err)
	}
	m.log.Warn("a new node has the address of a member; removing that member", "member", other.ID, "address", other.Address)
	return m.remove(ctx, "replace", other)
}

// unknownAddress returns a placeholder for a member whose new address is not known yet. Raft needs
// a distinct address for every member; .invalid never resolves (RFC 2606).
func unknownAddress(id string) string { return id + ".moved.invalid:1" }

// checkReplaced returns nil if a different node responds at a member's address. It tries again,
// because a connection to the previous process may still be cached.
func (m *Manager) checkReplaced(ctx context.Context, other raftstore.Server) error {
	if other.Address == m.cfg.RaftAddr { // it is this node's address; calls to itself are refused
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.time.ask)
	defer cancel()
	b := newBackoff(20*time.Millisecond, 200*time.Millisecond)
	for {
		_, err := m.ask(ctx, other)
		switch {
		case errors.Is(err, peer.ErrWrongNode), errors.Is(err, peer.ErrNoCluster), errors.Is(err, peer.ErrWrongCluster):
			return nil
		case err == nil:
			return fmt.Errorf("node %s responds at %s; remove it first with `konsul cluster leave`: %w", other.ID, other.Address, ErrAddressInUse)
		}
		if sleep.For(ctx, b.NextBackOff()) != nil {
			return fmt.Errorf("%s belongs to node %s, which does not respond; if it will not come back, remove it first with `konsul cluster leave`: %w",
				other.Address, other.ID, ErrAddressInUse)
		}
	}
}
