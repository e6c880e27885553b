package cluster

import (
	"fmt"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/repository"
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
func (t *memberTable) checkDirectory(req JoinRequest, self *raftstore.Server, have *record.Member) error {
	if self == nil || req.Incarnation == "" {
		return nil
	}
	known := t.directoryOf(req.NodeID, have)
	if known == req.Incarnation {
		return nil
	}
	if known == "" && (req.Rejoin || !self.Voter) {
		return nil
	}
	return newDirectory(req.NodeID, t.store.ClusterID())
}

// directoryOf returns the directory id of a member; "" if it is not known.
func (t *memberTable) directoryOf(id string, have *record.Member) string {
	if have != nil {
		return have.Incarnation
	}
	if f := t.initial(id); f != nil {
		return f.Incarnation
	}
	return ""
}

// explainNoLeader returns the error for a join that found no leader. If this node's state shows
// that a leader would refuse the join, it returns that refusal, so that the operator sees the
// cause.
func (t *memberTable) explainNoLeader(req JoinRequest, err error) error {
	records, rerr := t.records()
	if req.Rejoin || rerr != nil {
		return err
	}
	self, _ := find(t.store.Servers(), req.NodeID, "")
	if refused := t.checkDirectory(req, self, records[req.NodeID]); refused != nil {
		return fmt.Errorf("%w (there is no leader now; "+
			"if the majority has lost its data, see "+repository.URL+"docs/repair.md#lost-majority)", refused)
	}
	return err
}

func newDirectory(id, clusterID string) error {
	return fmt.Errorf("%w: %s is a member of cluster %s, but this data directory is new: "+
		"run `konsul cluster leave %s` on a running member; "+
		"this node then joins through raft.join, or with tls.peer.cert_file by `konsul cluster join ADDR`",
		ErrMemberExists, id, clusterID, wire.ShellOperand(id))
}
