package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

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
func (l *leader) freeAddress(
	ctx context.Context, other raftstore.Server, servers []raftstore.Server, moved bool,
) error {
	if other.ID == l.cfg.NodeID {
		return fmt.Errorf("%s is the address of node %s, the leader: %w", other.Address, other.ID, ErrAddressInUse)
	}
	if _, found := l.moved.Get(other.ID); found {
		moved = true
	} else if err := l.checkReplaced(ctx, other); err != nil {
		return err
	}
	if moved {
		l.log.Info("the address of a member now belongs to another member; waiting for its new address",
			"member", other.ID, "address", other.Address)
		addr := unknownAddress(other.ID)
		if err := l.audit("move", other.ID, addr, l.store.AddNonvoter(ctx, other.ID, addr)); err != nil {
			return fmt.Errorf("freeing the address %s: %w", other.Address, err)
		}
		return nil
	}
	if err := l.mayLoseVote(ctx, other, servers); err != nil {
		return fmt.Errorf("a different node responds at address %s of member %s, which cannot be removed: %w",
			other.Address, other.ID, err)
	}
	l.log.Warn("a new node has the address of a member; removing that member",
		"member", other.ID, "address", other.Address)
	return l.remove(ctx, "replace", other)
}

// unknownAddress returns a placeholder for a member whose new address is not known yet. Raft needs
// a distinct address for every member; .invalid never resolves (RFC 2606).
func unknownAddress(id string) string { return id + ".moved.invalid:1" }

// checkReplaced returns nil if a different node responds at a member's address. It tries again,
// because a connection to the previous process may still be cached.
func (l *leader) checkReplaced(ctx context.Context, other raftstore.Server) error {
	if other.Address == l.cfg.RaftAddr { // it is this node's address; calls to itself are refused
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.time.ask)
	defer cancel()
	b := sleep.Backoff{First: 20 * time.Millisecond, Limit: 200 * time.Millisecond, Jitter: true}
	for {
		_, err := l.poller.ask(ctx, other)
		switch {
		case errors.Is(err, peer.ErrWrongNode), errors.Is(err, peer.ErrNoCluster), errors.Is(err, peer.ErrWrongCluster):
			return nil
		case err == nil:
			return fmt.Errorf("node %s responds at %s; remove it first with `konsul cluster leave`: %w",
				other.ID, other.Address, ErrAddressInUse)
		}
		if sleep.For(ctx, b.Next()) != nil {
			return fmt.Errorf("%s belongs to node %s, which does not respond; "+
				"if it will not come back, remove it first with `konsul cluster leave`: %w",
				other.Address, other.ID, ErrAddressInUse)
		}
	}
}

// checkCopy refuses new addresses of a member while another process responds as that member at the
// old address: one of the two uses a copy of the other's data directory.
func (l *leader) checkCopy(ctx context.Context, req JoinRequest, self *raftstore.Server) error {
	if self == nil || self.Address == req.Address || req.Incarnation == "" {
		return nil
	}
	runsAt := l.cfg.RaftAddr
	if req.NodeID != l.cfg.NodeID {
		info, err := l.poller.ask(ctx, *self)
		if err != nil {
			return nil //nolint:nilerr // the member is not there any more
		}
		runsAt = info.Address
	}
	if runsAt == req.Address {
		return nil
	}
	err := fmt.Errorf("%w: node %s is running at %s, and the process at %s uses a copy of its data directory: "+
		"stop one of them", ErrMemberExists, req.NodeID, runsAt, req.Address)
	l.notices.logEvery(l.time.alarm, hclog.Error, "copy of "+req.NodeID,
		"two processes run as the same member", "error", err)
	return err
}
