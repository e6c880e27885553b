package service

import "time"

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
func (s *Service) Leader() Leader {
	id, addr, known := s.node.Leader()
	return Leader{Known: known, ID: id, Address: addr, Term: s.node.Term(), LastContact: s.node.LastContact()}
}

// MemberAddresses returns the Raft addresses of the members without a request to another node. It
// needs no permission, because clients of Consul ask for them without a token.
func (s *Service) MemberAddresses() []string { return s.cluster.Addresses() }

// Published returns the newest index that this node can read.
func (s *Service) Published() uint64 { return s.node.Published() }

// OldestIndex returns the oldest index of this node's history.
func (s *Service) OldestIndex() (uint64, error) {
	history, err := s.node.History()
	return history.Oldest, err
}

// Readable returns an error if this node does not have the cluster's state.
func (s *Service) Readable() error { return s.node.Readable() }
