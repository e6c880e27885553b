package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore"
)

// longestCall bounds the duration of a call from another node, and longestSnapshot that of a
// snapshot. Usually the caller sends an earlier deadline.
const (
	longestCall     = 10 * time.Minute
	longestSnapshot = 24 * time.Hour
)

// register registers this package's methods for calls of other nodes.
func (m *Manager) register(s *peer.Server) {
	s.Handle(methodInfo, peer.Small(longestCall), handler(func(context.Context, none) (nodeInfo, error) {
		return m.poller.ownInfo(), nil
	}))
	checked := peer.Small(longestCall)
	checked.Unguarded = true // ofMembers checks the caller
	slow := checked
	slow.Time = longestSnapshot
	s.Handle(methodJoin, checked, m.ofMembers(leaderHandler(m, m.leader.join), m.joinOfNonMember))
	s.Handle(methodLeave, checked, m.ofMembers(leaderHandler(m, m.leader.leave), m.refuse))
	s.Handle(methodTransfer, checked, m.ofMembers(leaderHandler(m, m.leader.transfer), m.refuse))
	s.Handle(methodSnapshot, slow, m.ofMembers(leaderHandler(m, m.leader.snapshot), m.refuse))
	s.Handle(methodRemoved, checked, m.ofMembers(handler(m.removedHere), m.refuse))
}

// leaderHandler makes a peer handler of an operation that only the leader runs.
func leaderHandler[Req, Resp any](m *Manager, fn func(context.Context, Req) (Resp, error)) peer.Handler {
	return handler(leading(m, fn))
}

// ofMembers serves requests of members with one handler, and requests of other nodes with another
// handler: a removed node still has its certificate.
func (m *Manager) ofMembers(members, others peer.Handler) peer.Handler {
	return func(ctx context.Context, from string, body []byte) ([]byte, error) {
		if m.members.has(from) {
			return members(ctx, from, body)
		}
		return others(ctx, from, body)
	}
}

// refuse responds to a request of a node that is not a member. A node that does not lead may not
// know all members, so it only says that it does not lead, and the caller looks for the leader
// again.
//
// The error is not ErrUnknownMember, which is about the node that a request names. A removed node
// that forwards the removal of another node would take it for a success.
func (m *Manager) refuse(ctx context.Context, from string, _ []byte) ([]byte, error) {
	err := m.leader.confirmMembers(ctx)
	if err == nil {
		err = fmt.Errorf("%s cannot forward requests, so use another node: %w", from, raftstore.ErrRemoved)
	}
	return json.Marshal(envelope{Error: toWire(err)})
}

// joinOfNonMember lets a node that is not a member join for itself. It refuses the request of an
// operator, which names another node or has no directory id. A removed node forwards such requests
// until it notices its removal.
func (m *Manager) joinOfNonMember(ctx context.Context, from string, body []byte) ([]byte, error) {
	var req JoinRequest
	err := json.Unmarshal(body, &req)
	if err == nil && (req.NodeID != from || req.Incarnation == "") {
		return m.refuse(ctx, from, body)
	}
	return leaderHandler(m, m.leader.join)(ctx, from, body)
}

// registerForming registers the methods that nodes call before they share a cluster. A node may
// only send requests in its own name.
func (m *Manager) registerForming(s *peer.Server) {
	vote := forItself(m.bootstrapper.agree, func(r BootstrapRequest) string { return r.From })
	status := handler(func(context.Context, none) (Status, error) { return m.ownStatus(), nil })
	enter := forItself(m.joinByNode, func(r JoinRequest) string { return r.NodeID })
	s.HandleForming(methodVote, peer.Small(longestCall), vote)
	s.HandleForming(methodStatus, peer.Small(longestCall), status)
	s.HandleForming(methodEnter, peer.Small(longestCall), enter)
}

// joinByNode refuses a join without a directory id, which would count as an operator's request.
func (m *Manager) joinByNode(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	if req.Incarnation == "" {
		return JoinResponse{}, &InvalidError{Field: "incarnation", Why: "is empty"}
	}
	return m.join(ctx, req)
}

// forItself makes a peer handler that refuses requests in the name of other nodes.
func forItself[Req, Resp any](fn func(context.Context, Req) (Resp, error), who func(Req) string) peer.Handler {
	return func(ctx context.Context, from string, body []byte) ([]byte, error) {
		return handler(func(ctx context.Context, req Req) (Resp, error) {
			if who(req) != from {
				var none Resp
				return none, &InvalidError{
					Field: "node_id",
					Why:   "the request names node " + who(req) + ", and comes from " + from,
				}
			}
			return fn(ctx, req)
		})(ctx, from, body)
	}
}

// removedHere handles the notification that this node was removed.
func (m *Manager) removedHere(context.Context, none) (none, error) {
	return none{}, m.markRemoved()
}
