package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// removal detects that this node was removed from the cluster. The only evidence is the response of
// a member that has the current configuration. A configuration without this node in its own log or
// snapshot proves nothing: a later one, which has not arrived yet, may add the node.
type removal struct {
	*node

	// votes is set if this node is a voter in the configuration of its published state.
	votes atomic.Bool
	// named has the ids of the leaders and possible candidates that members have named in the
	// current round of watch.
	named sync.Map
}

// memberResponse is a member's response to methodMember.
type memberResponse struct {
	// Leader is the id of its leader; "" = none.
	Leader string `json:"leader,omitempty"`
	// Without a leader, Voters are the voters of its configuration, and its log ends at LastTerm
	// and LastIndex.
	Voters    []raft.ServerID `json:"voters,omitempty"`
	LastTerm  uint64          `json:"last_term,omitempty"`
	LastIndex uint64          `json:"last_index,omitempty"`
}

// describe returns this node's response to a member.
func (r *removal) describe() memberResponse {
	if leader, _, ok := r.Leader(); ok {
		return memberResponse{Leader: leader}
	}
	var resp memberResponse
	resp.LastTerm, resp.LastIndex = r.LastLog()
	resp.Voters = r.voters()
	return resp
}

// noteNamed records the nodes that a member has named. The voters of an older log do not count:
// they may have been removed since.
func (r *removal) noteNamed(resp memberResponse) {
	if resp.Leader != "" {
		r.named.Store(resp.Leader, nil)
	}
	if r.hasOlderLog(resp.LastTerm, resp.LastIndex) {
		for _, id := range resp.Voters {
			r.named.Store(string(id), nil)
		}
	}
}

// setRole records this node's role in a committed configuration.
func (r *removal) setRole(conf raft.Configuration) {
	r.votes.Store(slices.ContainsFunc(conf.Servers, func(srv raft.Server) bool {
		return string(srv.ID) == r.id.NodeID() && srv.Suffrage == raft.Voter
	}))
}

// received ends a removal if a committed configuration from a leader has this node: an operator has
// added it again.
func (r *removal) received(conf raft.Configuration) {
	if slices.ContainsFunc(conf.Servers, func(srv raft.Server) bool { return string(srv.ID) == r.id.NodeID() }) {
		r.mark(false)
	}
}

// applied passes the configuration in an applied entry to received, unless the entry is older than
// the removal. It is older if the log had it when the node was marked as removed, or if the log has
// the removal after it.
func (r *removal) applied(entry *raft.Log) {
	if r.Removed() && entry.Index > r.removedAt.Load() && r.isMember(r.NodeID()) {
		r.received(raft.DecodeConfiguration(entry.Data))
	}
}

// refused is called when a member says that this node is not a member. A node has the id of its
// cluster only after it has become a member, so that is a removal.
func (r *removal) refused() {
	r.mark(true)
	r.trans.Mute(r.raft.CurrentTerm()) // a leader steps down, and its followers then ask, too
}

func (r *removal) mark(removed bool) {
	if r.id.Removed() == removed {
		return
	}
	if err := r.setRemoved(removed); err != nil {
		r.log.Error("cannot record whether this node is a member", "error", err)
		return
	}
	if removed {
		r.log.Warn("this node was removed from the cluster: it serves no reads and no writes")
	} else {
		r.log.Info("this node is a member of the cluster again")
	}
}

// watch periodically asks the other members whether this node was removed, while it follows no
// leader: a leader sends nothing to a node that it has removed. Nodes that a recovery has left out
// may be enough to elect a leader of their own, so a node also asks at its start, and a leader asks
// the members that refuse it.
func (r *removal) watch() {
	interval := 2 * r.cfg.Election
	check := func() {
		r.named.Clear()
		leader, _, ok := r.Leader()
		follows := ok && leader != r.NodeID()
		if !follows && !r.id.Removed() {
			r.askOthers(interval)
		}
	}
	check()
	r.every(interval, check)
}

func (r *removal) askOthers(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(r.closing, timeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, srv := range r.servers() {
		age, ok := r.PeerContact(string(srv.ID))
		followsThisNode := ok && age < r.cfg.Heartbeat
		if followsThisNode || string(srv.ID) == r.id.NodeID() {
			continue
		}
		wg.Go(func() { r.ask(ctx, string(srv.ID), string(srv.Address)) })
	}
	wg.Wait()
}

// ask asks a member for its leader, and whether this node was removed.
func (r *removal) ask(ctx context.Context, id, addr string) {
	body, err := r.client.Call(ctx, id, addr, methodMember, nil)
	var resp memberResponse
	if err == nil && json.Unmarshal(body, &resp) == nil {
		r.noteNamed(resp)
	}
	if remote, ok := errors.AsType[*peer.Error](err); ok && errors.Is(status.Decode(remote), ErrNotMember) {
		r.refused()
	}
}

// AskMember asks the member id for its leader, and whether this node was removed. addr may be newer
// than this node's configuration. It ignores a node that is not in that configuration.
func (s *Store) AskMember(ctx context.Context, id, addr string) {
	if s.isMember(id) {
		s.removal.ask(ctx, id, addr)
	}
}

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
