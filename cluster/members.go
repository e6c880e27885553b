package cluster

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// memberTable knows who the members are. It combines three sources: the Raft configuration has
// their ids, Raft addresses and votes; the member records add API addresses and directory ids; and
// the value of the bootstrap describes the initial members until they have records.
type memberTable struct {
	store memberStore
	votes *votes
	// records reads the member records by id, as this node has applied them.
	records func() (map[string]*record.Member, error)
}

// configurationStore reads the Raft configuration of this node's cluster.
type configurationStore interface {
	ClusterID() string
	Servers() []raftstore.Server
}

// memberStore is the part of the store that a memberTable uses.
type memberStore interface {
	configurationStore
	Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error)
}

// has reports whether this node's configuration has the node id.
func (t *memberTable) has(id string) bool {
	self, _ := find(t.store.Servers(), id, "")
	return self != nil
}

// configuration returns the servers of the Raft configuration and the member records.
func (t *memberTable) configuration() ([]raftstore.Server, map[string]*record.Member, error) {
	servers := t.store.Servers()
	records, err := t.records()
	return servers, records, err
}

// initial returns one of the initial members of the cluster, or nil. A member record, if
// there is one, is more recent.
func (t *memberTable) initial(id string) *BootstrapMember {
	v := t.votes.decided()
	if v == nil || v.ClusterID != t.store.ClusterID() {
		return nil
	}
	return v.member(id)
}

// setRecord writes a member record if it differs from have, and reports whether it did. Only
// the leader may call it.
func (t *memberTable) setRecord(ctx context.Context, have *record.Member, want *command.MemberSet) (bool, error) {
	if sameMember(have, want) {
		return false, nil
	}
	if _, err := t.store.Apply(ctx, raftstore.Own("membership", want)); err != nil {
		return false, fmt.Errorf("recording member %s: %w", want.Id, err)
	}
	return true, nil
}

// sameMember reports whether a member record, which may be nil, has all that want would write.
func sameMember(have *record.Member, want *command.MemberSet) bool {
	return have != nil && have.RaftAddress == want.RaftAddress && have.ApiAddress == want.ApiAddress &&
		have.WantVoter == want.WantVoter && have.Incarnation == want.Incarnation
}

// dropRecord removes a member record. Leader only.
func (t *memberTable) dropRecord(ctx context.Context, id string) error {
	if _, err := t.store.Apply(ctx, raftstore.Own("membership", &command.MemberRemove{Id: id})); err != nil {
		return fmt.Errorf("removing record of member %s: %w", id, err)
	}
	return nil
}

// find returns the server with that id, and another one with that address; nil if there is none.
func find(servers []raftstore.Server, id, addr string) (self, other *raftstore.Server) {
	for i := range servers {
		switch {
		case servers[i].ID == id:
			self = &servers[i]
		case servers[i].Address == addr:
			other = &servers[i]
		}
	}
	return self, other
}

func voters(servers []raftstore.Server) int {
	n := 0
	for _, s := range servers {
		if s.Voter {
			n++
		}
	}
	return n
}
