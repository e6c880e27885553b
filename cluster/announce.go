package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// announceLoop keeps this node's member record up to date, and finds the cluster again after
// addresses have changed, until ctx ends. A removed node only logs that it was removed.
func (m *Manager) announceLoop(ctx context.Context) {
	lastContact := time.Now()
	hasLeader := false
	var acceptedAt time.Time // when a leader last accepted an announcement over HTTP
	for {
		elected := m.store.LeaderChanges()
		wait := m.time.announce
		hadLeader := hasLeader
		_, _, hasLeader = m.store.Leader()
		if hasLeader || hadLeader { // the loss of a leader ends the pause, so it was there until now
			lastContact = time.Now()
		}
		switch {
		case m.store.Removed():
			m.logRemoved()
			wait = m.time.idle
		case hasLeader:
			m.redirector.dropRedirects()
			acceptedAt = time.Time{}
			if m.announce(ctx) {
				wait = m.time.idle
			}
		default:
			v := m.votes.decided()
			if v.has(m.cfg.NodeID, m.store.Incarnation()) && v.ClusterID == m.store.ClusterID() {
				// some members may not have received the value; sending it again is harmless
				m.bootstrapper.notifyMembers(ctx, v)
			}
			if time.Since(lastContact) > m.time.lost && !m.onlyVoter() {
				acceptedAt = m.announceOverHTTP(ctx, acceptedAt)
			}
		}
		if pauseOr(ctx, wait, elected, nil) != nil {
			return
		}
	}
}

// onlyVoter reports whether this node elects itself. Such a node must not announce itself: after a
// recovery the former members would report its removal. The directory id excludes an old
// configuration whose only voter is an earlier node with this id.
func (m *Manager) onlyVoter() bool {
	servers, records, err := m.members.configuration()
	if err != nil {
		return false
	}
	self, _ := find(servers, m.cfg.NodeID, "")
	if self == nil || !self.Voter || voters(servers) != 1 {
		return false
	}
	return records[self.ID].GetIncarnation() == m.store.Incarnation()
}

// announce sends this node's addresses to the leader if its record differs. It reports whether the
// record was up to date.
func (m *Manager) announce(ctx context.Context) (settled bool) {
	records, err := m.members.records()
	if err != nil {
		m.notices.log(hclog.Warn, "announce", "cannot read own member record", "error", err)
		return false
	}
	if len(records) > 0 { // no record: nothing has been applied since the start
		m.remember(records)
	}
	rec := records[m.cfg.NodeID]
	sameAddresses := rec != nil && rec.RaftAddress == m.cfg.RaftAddr && rec.ApiAddress == m.cfg.APIAddr
	if sameAddresses && rec.Incarnation == m.store.Incarnation() {
		return true
	}
	resp, err := m.join(ctx, m.announcement(true))
	if err == nil && !resp.Removed {
		m.notices.log(hclog.Info, "announced",
			"announced own addresses", "address", m.cfg.RaftAddr, "api_address", m.cfg.APIAddr)
	}
	m.handleResponse(ctx, resp, err)
	return false
}

// announceOverHTTP sends the announcement to the HTTP API of other nodes while no leader reaches
// this one: the leader cannot find a node whose Raft address has changed, and does not contact a
// removed one. A node that knows the leader forwards it. There may be no leader because a majority
// has moved, so it also looks for the members among the nodes that respond.
//
// last and the result are the times at which a leader last accepted the announcement. If that has
// not helped, the cause is another one, such as a disk that hangs. The leader logs each
// announcement, so the next one follows only after timing.repeat.
func (m *Manager) announceOverHTTP(ctx context.Context, last time.Time) time.Time {
	nodes := m.finder.discoverQuietly(ctx, m.knownAPIs()).nodes
	defer m.redirector.findMoved(ctx, nodes) // last, because it waits for old addresses
	if time.Since(last) < m.time.repeat {
		return last
	}
	for _, s := range nodes {
		if !s.status.HasState || s.status.LeaderID == "" {
			continue
		}
		if s.status.ClusterID != m.store.ClusterID() {
			m.faults.logForeign(s)
			continue
		}
		accepted := m.announceTo(ctx, s)
		if accepted || m.store.Removed() {
			return time.Now()
		}
	}
	return last
}

// announceTo sends the announcement through s, and reports whether a leader has accepted it. A
// removed node may respond at s, so with bound ids only the response of a known member counts.
func (m *Manager) announceTo(ctx context.Context, s foundNode) bool {
	jctx, cancel := context.WithTimeout(ctx, m.time.joinCall)
	defer cancel()
	var resp JoinResponse
	var err error
	if m.bindsIDs {
		req := m.announcement(true)
		resp, err = call[JoinResponse](jctx, m.peers, s.status.LeaderID, s.status.LeaderAddr, methodJoin, req)
		if !m.members.has(s.status.LeaderID) {
			m.store.AskMember(jctx, s.status.NodeID, s.status.Address) // it may have a new address
			return false
		}
	} else {
		err = m.finder.askOutside(jctx, s, "/cluster/join", methodEnter, m.announcement(true), &resp)
	}
	m.handleResponse(ctx, resp, err)
	return err == nil
}

// knownAPIs returns the API addresses at which other members may be: the join addresses, and those
// of the last known members, or else of the initial members. An address that a member has left may
// belong to a copy of the cluster by now.
func (m *Manager) knownAPIs() []string {
	kept := m.votes.current()
	more := slices.Clone(kept.Others)
	if kept.Decided && len(more) == 0 {
		for _, v := range kept.Value.Members {
			more = append(more, v.APIAddress)
		}
	}
	out := slices.Clone(m.cfg.Join)
	for _, addr := range more {
		if addr != "" && addr != m.cfg.APIAddr && !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	return out
}

// remember stores the API addresses of the other members, for a start after this node's address has
// changed.
func (m *Manager) remember(records map[string]*record.Member) {
	var others []string
	for id, r := range records {
		if id != m.cfg.NodeID && r.ApiAddress != "" {
			others = append(others, r.ApiAddress)
		}
	}
	slices.Sort(others)
	if err := m.votes.remember(others); err != nil {
		m.notices.log(hclog.Warn, "remember", "cannot store the addresses of the other members", "error", err)
	}
}

// handleResponse handles the response to an announcement.
func (m *Manager) handleResponse(ctx context.Context, resp JoinResponse, err error) {
	m.store.SetDuplicateID(errors.Is(err, ErrMemberExists))
	if err == nil && resp.Removed {
		err = m.markRemoved()
	}
	if err != nil && ctx.Err() == nil {
		m.notices.log(hclog.Warn, "announce", "cannot announce own addresses yet", "error", err)
	}
}
