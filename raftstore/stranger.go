package raftstore

import (
	"fmt"

	"github.com/neogan74/konsul/raftstore/internal/status"
)

// BindsIDs reports whether each node can use only the id of its certificate.
func (n *node) BindsIDs() bool { return n.cfg.TLS.BindsIDs() }

// stranger reports whether this node has to refuse the node id, of which it knows only the
// certificate. Raft must run.
//
// This node's configuration may be old, so it also accepts its leader, and the nodes that a member
// has named (noteNamed). A joiner accepts all nodes: all members of the old configurations that it
// receives may be gone. Unless ids are bound to certificates, a refused node could use the id of a
// member.
func (r *removal) stranger(id string) bool {
	if !r.BindsIDs() {
		return false
	}
	leader, _, _ := r.Leader()
	_, named := r.named.Load(id)
	return id != leader && !r.isMember(id) && !named && !r.id.Joining()
}

// guard refuses the requests of strangers. Its error is not ErrNotMember, because this node's
// configuration does not prove a removal.
func (r *removal) guard(from string) error {
	if !r.BindsIDs() {
		return nil
	}
	if !r.isUp() {
		return status.Encode(ErrNotReady)
	}
	if r.stranger(from) {
		return status.Encode(fmt.Errorf("%w: node %s is not in the configuration of node %s", ErrNotReady, from, r.NodeID()))
	}
	return nil
}
