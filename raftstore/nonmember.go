package raftstore

import (
	"fmt"

	"github.com/neogan74/konsul/raftstore/internal/status"
)

// BindsIDs reports whether each node can use only the id of its certificate.
func (n *node) BindsIDs() bool { return n.cfg.TLS.BindsIDs() }

// isNonMember reports whether this node must refuse the node id as a non-member, although its
// certificate is valid. Raft must run.
//
// It is not the opposite of isMember. This node's configuration may be old, so it also accepts its
// leader, and the nodes that a member has named (noteNamed). A node that is joining accepts all
// nodes, because all members of the old configurations that it receives may be gone. And unless
// certificates bind the ids, a refusal is useless: the node could use the id of a member.
func (r *removal) isNonMember(id string) bool {
	if !r.BindsIDs() {
		return false
	}
	leader, _, _ := r.Leader()
	_, named := r.named.Load(id)
	return id != leader && !r.isMember(id) && !named && !r.id.Joining()
}

// guard refuses the requests of non-members. Its error is not ErrNotMember, because this node's
// configuration does not prove a removal.
func (r *removal) guard(from string) error {
	if !r.BindsIDs() {
		return nil
	}
	if !r.isUp() {
		return status.Encode(ErrNotReady)
	}
	if r.isNonMember(from) {
		return status.Encode(fmt.Errorf("%w: node %s is not in the configuration of node %s",
			ErrNotReady, from, r.NodeID()))
	}
	return nil
}
