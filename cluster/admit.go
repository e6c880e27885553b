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
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// Join handles POST /cluster/join: it adds a node to the cluster, or updates a member. Any node
// forwards it to the leader. A new node starts without a vote and gets one when it has caught up,
// unless voter is false. Repeating the call changes nothing.
//
// Clients send their tokens to the API addresses of members, so only a node's own request sets its
// API address. If nodes authenticate each other, such a request cannot come through the API.
//
// Errors: raftstore.ErrWrongCluster; ErrNotFormed; ErrMemberExists; ErrNotAdmitted;
// ErrAddressInUse; *InvalidError; those of raftstore.Store.Apply; and with voter false for a voter
// those of Leave.
func (m *Manager) Join(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	if req.Incarnation != "" && m.cfg.requiresTLS() {
		return JoinResponse{}, &InvalidError{
			Field: "incarnation",
			Why: "is not authenticated: the nodes of this cluster use TLS and join over their Raft port; " +
				"give the node tls.cluster_key_file or a certificate, see " +
				repository.URL + "docs/tls.md#tls-between-nodes",
		}
	}
	return m.join(ctx, req)
}

// join is Join for a caller that may speak for the node in req.
func (m *Manager) join(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	if err := checkJoin(req); err != nil {
		return JoinResponse{}, err
	}
	if own := m.store.ClusterID(); own == "" || !m.store.HasState() {
		return JoinResponse{}, fmt.Errorf("this node is %w", ErrNotFormed)
	} else if req.ClusterID != "" && req.ClusterID != own {
		return JoinResponse{}, wrongCluster(req.ClusterID, own)
	}
	if entersEmpty(req) { // a leader of an earlier version does not check this
		if err := checkProtection(req.NodeID, req.Protection, m.cfg.NodeID, m.cfg.demands()); err != nil {
			return JoinResponse{}, err
		}
	}
	resp, err := m.onLeader(ctx, methodJoin, req, true, m.leader.join)
	if errors.Is(err, raftstore.ErrNoLeader) {
		return resp, m.members.explainNoLeader(req, err)
	}
	return resp, err
}

func wrongCluster(its, own string) error {
	return fmt.Errorf("the node belongs to cluster %s, but this is cluster %s: %w", its, own, raftstore.ErrWrongCluster)
}

// checkJoin refuses addresses that no node could dial.
func checkJoin(req JoinRequest) error {
	if !datadir.ValidNodeID(req.NodeID) {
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

// hostName is a name or an IP address, an IPv6 one with or without a zone.
var hostName = regexp.MustCompile(`^[A-Za-z0-9._:%-]+$`)

func checkAddress(name, addr string) error {
	if addr == "" {
		return &InvalidError{Field: name, Why: "is required"}
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return &InvalidError{Field: name, Why: err.Error()}
	}
	number, err := strconv.ParseUint(port, 10, 16)
	validPort := err == nil && number != 0
	validHost := len(host) <= 255 && hostName.MatchString(host) && !net.ParseIP(host).IsUnspecified()
	if !validPort || !validHost {
		return &InvalidError{Field: name, Why: fmt.Sprintf("%q is not an address that other nodes can reach", addr)}
	}
	return nil
}

// join is Manager.Join on the leader.
func (l *leader) join(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	if err := checkJoin(req); err != nil {
		return JoinResponse{}, err
	}
	if own := l.store.ClusterID(); req.ClusterID != "" && req.ClusterID != own {
		return JoinResponse{}, wrongCluster(req.ClusterID, own)
	}
	if err := l.checkNewMember(ctx, req); err != nil { // before the lock, because it asks other nodes
		return JoinResponse{}, err
	}
	l.changes.lock()
	defer l.changes.unlockAndWake()
	if err := l.checkFormat(req); err != nil {
		return JoinResponse{}, err
	}
	servers := l.store.Servers()
	for _, s := range servers {
		if s.ID != req.NodeID && keys.SameName(s.ID, req.NodeID) { // they would share one node of the registry
			return JoinResponse{}, &InvalidError{
				Field: "node_id",
				Why:   "differs only in case from that of member " + s.ID + ": choose another one",
			}
		}
	}
	self, other := find(servers, req.NodeID, req.Address)
	records, err := l.members.records()
	if err != nil {
		return JoinResponse{}, err
	}
	refused := l.members.checkDirectory(req, self, records[req.NodeID])
	switch {
	// the node was removed, or replaced by one with another data directory
	case req.Rejoin && (self == nil || refused != nil):
		return l.confirmRemoved(ctx, req.NodeID)
	case refused != nil:
		return JoinResponse{}, refused
	case l.bindsIDs && self == nil && req.Incarnation != "": // the request of a node, not of an operator
		l.notices.log(hclog.Warn, "not admitted",
			"refused the join of a node that is not admitted", "node", req.NodeID, "address", req.Address)
		return JoinResponse{}, fmt.Errorf("%w: to admit node %s, run `konsul cluster join ADDR` on its machine, "+
			"with the API address of a member and a token with cluster: write", ErrNotAdmitted, req.NodeID)
	}
	if err := l.checkCopy(ctx, req, self); err != nil {
		return JoinResponse{}, err
	}
	if other != nil {
		if err := l.freeAddress(ctx, *other, servers, self != nil); err != nil {
			return JoinResponse{}, err
		}
	}
	if err := l.admit(ctx, req, self, servers, records[req.NodeID]); err != nil {
		return JoinResponse{}, raftstore.UnknownIf(other != nil, err)
	}
	wasVoter := self != nil && self.Voter
	demoted := req.Voter != nil && !*req.Voter
	voter := wasVoter && !demoted // a new member gets its vote later, from the reconciler
	return JoinResponse{
		ClusterID: l.store.ClusterID(),
		NodeID:    req.NodeID,
		LeaderID:  l.cfg.NodeID,
		Voter:     voter,
		Skipped:   l.store.Skipped(),
	}, nil
}

// confirmRemoved responds that a node was removed, if that is certain.
func (l *leader) confirmRemoved(ctx context.Context, id string) (JoinResponse, error) {
	if err := l.confirmMembers(ctx); err != nil {
		return JoinResponse{}, err
	}
	return JoinResponse{ClusterID: l.store.ClusterID(), NodeID: id, LeaderID: l.cfg.NodeID, Removed: true}, nil
}

// admit updates the member record and the configuration as req asks. The record comes first,
// because only the record says whether the node should get a vote. self and have are the node's
// present server and record; either may be nil.
func (l *leader) admit(
	ctx context.Context, req JoinRequest, self *raftstore.Server, servers []raftstore.Server, have *record.Member,
) error {
	want := wantVoter(req, have)
	// An announcement demotes no node: the record may be that of a demotion that failed, and a
	// refusal would keep the cluster from getting the node's new address.
	isVoter := self != nil && self.Voter
	demote := isVoter && req.Voter != nil && !want
	if demote {
		if err := l.mayLoseVote(ctx, *self, servers); err != nil {
			return err
		}
	}
	rec := &command.MemberSet{Id: req.NodeID, RaftAddress: req.Address, WantVoter: want}
	if req.Incarnation != "" { // the request of the node itself
		rec.ApiAddress = req.APIAddress
		rec.Incarnation = req.Incarnation
	} else if self != nil { // a new member inherits nothing from a former one
		rec.ApiAddress = have.GetApiAddress()
		rec.Incarnation = l.members.directoryOf(req.NodeID, have)
	}
	wrote, err := l.members.setRecord(ctx, have, rec)
	// it was admitted in advance
	if self != nil && req.Incarnation != "" && l.members.directoryOf(req.NodeID, have) == "" {
		err = l.audit("join", req.NodeID, req.Address, err)
	}
	if err != nil {
		return err
	}
	// After the first change a failure is no longer a refusal: its outcome is unknown.
	changed := wrote && self != nil // the record of a node that is no member has no effect
	if self == nil || self.Address != req.Address {
		event := "join"
		if self != nil { // only the address changes; a voter keeps its vote
			event = "move"
		} else if req.Incarnation == "" {
			event = "admit"
		}
		err := l.store.AddNonvoter(ctx, req.NodeID, req.Address)
		if err := l.audit(event, req.NodeID, req.Address, err); err != nil {
			return raftstore.UnknownIf(changed, fmt.Errorf("adding node %s: %w", req.NodeID, err))
		}
		changed = true
		l.log.Info("node admitted", "node", req.NodeID, "address", req.Address, "new", self == nil, "voter", want)
	}
	if demote {
		if err := l.audit("demote", req.NodeID, req.Address, l.store.Demote(ctx, req.NodeID)); err != nil {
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

// checkFormat refuses a node that cannot read the log's format. A request of an operator has no
// format and is not checked.
func (l *leader) checkFormat(req JoinRequest) error {
	reads, format := req.Format, l.store.Format()
	if req.Incarnation == "" || reads >= format {
		return nil
	}
	return &InvalidError{
		Field: "format",
		Why: fmt.Sprintf("node %s reads the log up to format %d, and the log of this cluster has format %d: "+
			"install Konsul %s, the version of the leader, or a later one on it",
			req.NodeID, reads, format, l.cfg.Version),
	}
}
