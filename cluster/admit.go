package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// Join adds a node to the cluster, or updates its addresses. Any node forwards it to the leader. A
// new node starts without a vote and gets one when it has caught up, unless voter is false.
// Repeating the call changes nothing.
//
// Errors: raftstore.ErrWrongCluster; ErrNotFormed; ErrMemberExists; ErrNotAdmitted;
// ErrAddressInUse; *InvalidError; those of raftstore.Store.Apply; and with voter false for a voter
// those of Leave.
func (m *Manager) Join(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	if err := checkJoin(req); err != nil {
		return JoinResponse{}, err
	}
	if own := m.store.ClusterID(); own == "" || !m.store.HasState() {
		return JoinResponse{}, fmt.Errorf("this node is %w", ErrNotFormed)
	} else if req.ClusterID != "" && req.ClusterID != own {
		return JoinResponse{}, wrongCluster(req.ClusterID, own)
	}
	resp, err := onLeader(ctx, m, methodJoin, req, true, m.joinHere)
	if errors.Is(err, raftstore.ErrNoLeader) {
		return resp, m.explainNoLeader(req, err)
	}
	return resp, err
}

func wrongCluster(its, own string) error {
	return fmt.Errorf("the node belongs to cluster %s, but this is cluster %s: %w", its, own, raftstore.ErrWrongCluster)
}

// checkJoin refuses addresses that no node could dial.
func checkJoin(req JoinRequest) error {
	if !nodeID.MatchString(req.NodeID) {
		return &InvalidError{Field: "node_id", Why: "must be 1 to 128 of A-Z a-z 0-9 . _ -"}
	}
	if err := checkAddress("address", req.Address); err != nil {
		return err
	}
	if req.APIAddress == "" {
		return nil
	}
	return checkAddress("api_address", strings.TrimPrefix(req.APIAddress, "https://"))
}

var (
	nodeID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,128}$`)
	// hostName is a name or an IP address, an IPv6 one with or without a zone.
	hostName = regexp.MustCompile(`^[A-Za-z0-9._:%-]{1,255}$`)
)

func checkAddress(name, addr string) error {
	if addr == "" {
		return &InvalidError{Field: name, Why: "is required"}
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return &InvalidError{Field: name, Why: err.Error()}
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if ip := net.ParseIP(host); err != nil || number == 0 || !hostName.MatchString(host) || (ip != nil && ip.IsUnspecified()) {
		return &InvalidError{Field: name, Why: fmt.Sprintf("%q is not an address that other nodes can reach", addr)}
	}
	return nil
}

// joinHere is Join on the leader.
func (m *Manager) joinHere(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	if err := checkJoin(req); err != nil {
		return JoinResponse{}, err
	}
	if own := m.store.ClusterID(); req.ClusterID != "" && req.ClusterID != own {
		return JoinResponse{}, wrongCluster(req.ClusterID, own)
	}
	defer m.beginChange()()
	if err := m.checkFormat(req); err != nil {
		return JoinResponse{}, err
	}
	servers, err := m.store.Servers()
	if err != nil {
		return JoinResponse{}, fmt.Errorf("reading configuration: %w", err)
	}
	for _, s := range servers {
		if s.ID != req.NodeID && keys.SameName(s.ID, req.NodeID) { // they would share one node of the catalog
			return JoinResponse{}, &InvalidError{Field: "node_id", Why: "differs only in case from that of member " + s.ID + ": choose another one"}
		}
	}
	self, other := find(servers, req.NodeID, req.Address)
	records, err := m.members()
	if err != nil {
		return JoinResponse{}, err
	}
	refused := m.checkDirectory(req, self, records[req.NodeID])
	switch {
	case req.Rejoin && (self == nil || refused != nil): // the node was removed, or replaced by one with another data directory
		return m.confirmRemoved(ctx, req.NodeID)
	case refused != nil:
		return JoinResponse{}, refused
	case m.bindsIDs && self == nil && req.Incarnation != "": // the request of a node, not of an operator
		m.notices.log(hclog.Warn, "not admitted", "refused the join of a node that is not admitted", "node", req.NodeID, "address", req.Address)
		return JoinResponse{}, fmt.Errorf("%w: to admit node %s, run `konsul cluster join ADDR` on its machine, with the API address of a member "+
			"and a token with cluster: write", ErrNotAdmitted, req.NodeID)
	}
	if err := m.checkCopy(ctx, req, self); err != nil {
		return JoinResponse{}, err
	}
	if other != nil {
		if err := m.freeAddress(ctx, *other, servers, self != nil); err != nil {
			return JoinResponse{}, err
		}
	}
	if err := m.admit(ctx, req, self, servers, records[req.NodeID]); err != nil {
		return JoinResponse{}, raftstore.UnknownIf(other != nil, err)
	}
	voter := self != nil && self.Voter && (req.Voter == nil || *req.Voter)
	return JoinResponse{ClusterID: m.store.ClusterID(), NodeID: req.NodeID, LeaderID: m.cfg.NodeID, Voter: voter, Skipped: m.store.Skipped()}, nil
}

// confirmRemoved responds that a node was removed, if that is certain.
func (m *Manager) confirmRemoved(ctx context.Context, id string) (JoinResponse, error) {
	if err := m.confirmMembers(ctx); err != nil {
		return JoinResponse{}, err
	}
	return JoinResponse{ClusterID: m.store.ClusterID(), NodeID: id, LeaderID: m.cfg.NodeID, Removed: true}, nil
}

// confirmMembers returns nil if this node still leads and its configuration is committed. A former
// leader may have missed that a node was added, and the next leader may undo an uncommitted
// removal.
func (m *Manager) confirmMembers(ctx context.Context) error {
	if !m.store.IsLeader() {
		return raftstore.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, m.time.forward)
	defer cancel()
	term := m.store.Term()
	_, last := m.store.LastLog()
	for m.store.IsLeader() && m.store.CommitIndex() < last {
		if err := sleep.For(ctx, m.time.reconcile); err != nil {
			return fmt.Errorf("%w: waiting for the commit of entry %d: %w", raftstore.ErrNotReady, last, err)
		}
	}
	if _, err := m.store.ReadIndex(ctx); err != nil {
		return fmt.Errorf("confirming leadership: %w", err)
	}
	if !m.store.IsLeader() || m.store.Term() != term { // the index is the next leader's
		return raftstore.ErrNotLeader
	}
	return nil
}

// admit updates the member record and the configuration as req asks. The record comes first,
// because only the record says whether the node should get a vote.
func (m *Manager) admit(ctx context.Context, req JoinRequest, self *raftstore.Server, servers []raftstore.Server, have *record.Member) error {
	want := wantVoter(req, have)
	// An announcement demotes no node: the record may be that of a demotion that failed, and a
	// refusal would keep the cluster from getting the node's new address.
	demote := self != nil && self.Voter && req.Voter != nil && !want
	if demote {
		if err := m.mayLoseVote(ctx, *self, servers); err != nil {
			return err
		}
	}
	rec := &command.MemberSet{Id: req.NodeID, RaftAddress: req.Address, ApiAddress: req.APIAddress, WantVoter: want, Incarnation: req.Incarnation}
	if rec.Incarnation == "" && self != nil { // a new member does not inherit the directory of a former one
		rec.Incarnation = m.directoryOf(req.NodeID, have)
	}
	wrote, err := m.setMember(ctx, have, rec)
	if self != nil && req.Incarnation != "" && m.directoryOf(req.NodeID, have) == "" { // it was admitted in advance
		err = m.audit("join", req.NodeID, req.Address, err)
	}
	if err != nil {
		return err
	}
	changed := wrote && self != nil // the record of a node that is no member has no effect
	if self == nil || self.Address != req.Address {
		event := "join"
		if self != nil { // only the address changes; a voter keeps its vote
			event = "move"
		} else if req.Incarnation == "" {
			event = "admit"
		}
		if err := m.audit(event, req.NodeID, req.Address, m.store.AddNonvoter(ctx, req.NodeID, req.Address)); err != nil {
			return raftstore.UnknownIf(changed, fmt.Errorf("adding node %s: %w", req.NodeID, err))
		}
		changed = true
		m.log.Info("node admitted", "node", req.NodeID, "address", req.Address, "new", self == nil, "voter", want)
	}
	if demote {
		if err := m.audit("demote", req.NodeID, req.Address, m.store.Demote(ctx, req.NodeID)); err != nil {
			return raftstore.UnknownIf(changed, fmt.Errorf("removing the vote of node %s: %w", req.NodeID, err))
		}
	}
	return nil
}

// wantVoter reports whether a node should be a voter. The request decides, then the member record;
// the default is true.
func wantVoter(req JoinRequest, have *record.Member) bool {
	switch {
	case req.Voter != nil:
		return *req.Voter
	case have != nil:
		return have.WantVoter
	}
	return true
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
