package request

import (
	"time"
)

// Leader describes the leader as this node knows it.
type Leader struct {
	// Known is false during an election and without a quorum. ID and Address are empty then.
	Known bool
	// Address is the leader's Raft address.
	ID, Address string
	// Term is this node's Raft term.
	Term uint64
	// LastContact is the time since this node's last contact with a leader; negative = never.
	LastContact time.Duration
}

// Leader returns the current leader without a request to another node. It needs no permission,
// because the headers of responses have this information.
func (b *Backend) Leader() Leader {
	id, addr, known := b.node.Leader()
	return Leader{Known: known, ID: id, Address: addr, Term: b.node.Term(), LastContact: b.node.LastContact()}
}

// Published returns the newest index that this node can read.
func (b *Backend) Published() uint64 { return b.node.Published() }

// RestoreIndex returns the index of the last restore that this server has applied; 0 = none.
func (b *Backend) RestoreIndex() uint64 { return b.node.RestoreIndex() }

// Readable returns an error if this node does not have the cluster's state.
func (b *Backend) Readable() error { return b.node.Readable() }
