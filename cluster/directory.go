package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// A node id identifies a member; a directory id ("incarnation" in records and messages) identifies
// its data directory. The acknowledged writes and votes of a member are only in its own directory:
// with the same id in another one, it could vote again, or help to elect a node that lacks these
// writes. So a node with a new directory has to become a new member, after the old one has left.

// checkDirectory refuses a join with the id of a member that has another data directory. self and
// have are the server and the record with that id, if there are any.
//
// If the member's directory id is not known, a node with the state of the cluster is accepted as
// that member. A node without state is accepted only if the member has no vote.
func (m *Manager) checkDirectory(req JoinRequest, self *raftstore.Server, have *record.Member) error {
	if self == nil || req.Incarnation == "" {
		return nil
	}
	known := m.directoryOf(req.NodeID, have)
	if known == req.Incarnation || (known == "" && (req.Rejoin || !self.Voter)) {
		return nil
	}
	return newDirectory(req.NodeID, m.store.ClusterID())
}

// checkCopy refuses new addresses of a member while another process responds as that member at the
// old address: one of the two uses a copy of the other's data directory.
func (m *Manager) checkCopy(ctx context.Context, req JoinRequest, self *raftstore.Server) error {
	if self == nil || self.Address == req.Address || req.Incarnation == "" {
		return nil
	}
	lives := m.cfg.RaftAddr
	if req.NodeID != m.cfg.NodeID {
		info, err := m.ask(ctx, *self)
		if err != nil {
			return nil //nolint:nilerr // the member is not there any more
		}
		lives = info.Address
	}
	if lives == req.Address {
		return nil
	}
	err := fmt.Errorf("%w: node %s is running at %s, and the process at %s uses a copy of its data directory: stop one of them",
		ErrMemberExists, req.NodeID, lives, req.Address)
	m.notices.logEvery(m.time.alarm, hclog.Error, "copy of "+req.NodeID, "two processes run as the same member", "error", err)
	return err
}

// directoryOf returns the directory id of a member; "" if it is not known.
func (m *Manager) directoryOf(id string, have *record.Member) string {
	if have != nil {
		return have.Incarnation
	}
	if f := m.initialMember(id); f != nil {
		return f.Incarnation
	}
	return ""
}

// explainNoLeader returns the error for a join that found no leader. If this node's state shows
// that a leader would refuse the join, it returns that refusal, so that the operator sees the
// cause.
func (m *Manager) explainNoLeader(req JoinRequest, err error) error {
	servers, serr := m.store.Servers()
	records, rerr := m.members()
	if req.Rejoin || serr != nil || rerr != nil {
		return err
	}
	self, _ := find(servers, req.NodeID, "")
	if refused := m.checkDirectory(req, self, records[req.NodeID]); refused != nil {
		return fmt.Errorf("%w (there is no leader now)", refused)
	}
	return err
}

func newDirectory(id, clusterID string) error {
	return fmt.Errorf("%w: %s is a member of cluster %s, but this data directory is new: run `konsul cluster leave %s` "+
		"on a running member; this node then joins through raft.join, or with tls.peer.cert_file by `konsul cluster join ADDR`",
		ErrMemberExists, id, clusterID, id)
}
