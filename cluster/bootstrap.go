package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
)

// maxBootstrapMembers bounds the number of members in a bootstrap request.
const maxBootstrapMembers = 101

// electorate is the set of nodes that could form a cluster.
type electorate struct {
	candidates []foundNode // the other nodes that have no state and the same bootstrap_expect, sorted by id
	majority   int         // counts all nodes that may have a vote
}

// candidates returns the nodes that could form a cluster. An address that does not respond counts,
// because the node there may have voted; nodes that only join do not count.
func (m *Manager) candidates(v discovery) electorate {
	universe := 1 + len(v.silent)
	var f electorate
	for _, s := range v.nodes {
		switch s.status.BootstrapExpect {
		case m.cfg.BootstrapExpect:
			f.candidates = append(f.candidates, s)
			universe++
		case 0:
		default:
			universe++
			m.notices.log(hclog.Warn, "expect "+s.status.NodeID, "node has another bootstrap_expect and is ignored; set the same on all nodes",
				"node", s.status.NodeID, "its", s.status.BootstrapExpect, "ours", m.cfg.BootstrapExpect)
		}
	}
	slices.SortFunc(f.candidates, func(a, b foundNode) int { return cmp.Compare(a.status.NodeID, b.status.NodeID) })
	f.majority = universe/2 + 1
	return f
}

// proposeInTurn proposes a cluster when there are enough nodes: the node with the smallest id
// proposes at once, and each further node after a longer delay, in case the earlier ones fail.
// Several proposers at once are safe (see votes), only slower.
func (m *Manager) proposeInTurn(ctx context.Context, v discovery) error {
	f := m.candidates(v)
	have := 1 + len(f.candidates)
	enough := have >= m.cfg.BootstrapExpect
	// An earlier vote may have decided already. A majority is enough to find that out.
	hasVoted := m.votes.current().Value != nil
	if have < f.majority || (!enough && !hasVoted) {
		m.loseTurn()
		m.logWaiting(f)
		return nil
	}
	// The nodes at the join addresses do not count this node, and a silent one may have a cluster.
	if !v.includesSelf && len(v.silent) > 0 && !hasVoted {
		m.loseTurn()
		m.notices.log(hclog.Info, "bootstrap", "waiting for all join addresses, because none of them leads to this node", "silent", v.silent)
		return nil
	}
	if m.turnSince.IsZero() {
		m.turnSince = time.Now()
	}
	rank := 0
	for _, c := range f.candidates {
		if c.status.NodeID < m.cfg.NodeID {
			rank++
		}
	}
	if time.Since(m.turnSince) < time.Duration(rank)*m.time.turn {
		m.notices.log(hclog.Info, "bootstrap", "there are enough nodes; waiting for "+f.candidates[0].status.NodeID+" to form the cluster")
		return nil
	}
	return m.propose(ctx, f)
}

// loseTurn restarts the delay before this node proposes a cluster.
func (m *Manager) loseTurn() { m.turnSince = time.Time{} }

func (m *Manager) logWaiting(f electorate) {
	names := []string{m.cfg.NodeID + " (this node)"}
	for _, c := range f.candidates {
		names = append(names, c.status.NodeID)
	}
	missing := max(m.cfg.BootstrapExpect, f.majority) - len(names)
	m.notices.log(hclog.Info, "bootstrap", fmt.Sprintf("waiting for %d more node(s): seen %s", missing, strings.Join(names, ", ")))
}

// propose runs one round of the agreement. It also returns nil if there was no agreement; the
// caller tries again.
func (m *Manager) propose(ctx context.Context, f electorate) error {
	kept := m.votes.current()
	ballot := Ballot{Round: max(kept.Promised.Round, m.highest) + 1, Node: m.cfg.NodeID}
	promised, value, err := m.runPhase(ctx, f, BootstrapRequest{Phase: PhasePrepare, Ballot: ballot})
	if err != nil || len(promised) < f.majority {
		return err
	}
	if value == nil { // nothing was accepted before, so this node may choose
		if len(promised) < m.cfg.BootstrapExpect {
			return nil
		}
		value = m.newValue(promised)
	}
	accepted, _, err := m.runPhase(ctx, f, BootstrapRequest{Phase: PhaseAccept, Ballot: ballot, Value: value})
	if err != nil || len(accepted) < f.majority {
		return err
	}
	m.log.Info("agreed on a cluster", "cluster_id", value.ClusterID, "members", len(value.Members))
	return m.finish(ctx, value)
}

// newValue returns a new cluster of the nodes that have promised, preferring the smallest ids.
func (m *Manager) newValue(promised []BootstrapMember) *BootstrapValue {
	slices.SortFunc(promised, func(a, b BootstrapMember) int { return cmp.Compare(a.ID, b.ID) })
	return &BootstrapValue{ClusterID: uuid.NewString(), Members: slices.Clone(promised[:m.cfg.BootstrapExpect])}
}

// runPhase sends one phase to all candidates and this node itself. It returns the nodes that
// agreed, and the value with the highest ballot that any of them had accepted before. It returns no
// nodes if one of them has state (this node then joins it) or knows the decided value (this node
// adopts it at once).
func (m *Manager) runPhase(ctx context.Context, f electorate, req BootstrapRequest) ([]BootstrapMember, *BootstrapValue, error) {
	req.From, req.Expect, req.Format = m.cfg.NodeID, m.cfg.BootstrapExpect, m.cfg.NewestFormat
	own, err := m.agree(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	members, responses := []BootstrapMember{m.self()}, []*BootstrapResponse{&own}
	for _, c := range f.candidates {
		members = append(members, BootstrapMember{ID: c.status.NodeID, Address: c.status.Address, APIAddress: c.status.APIAddress})
	}
	responses = append(responses, m.askAll(ctx, f, req)...)
	var yes []BootstrapMember
	var best *BootstrapResponse
	for i, a := range responses {
		switch {
		case a == nil:
			continue
		case a.HasState:
			return nil, nil, nil
		case a.Decided && a.Value != nil:
			return nil, nil, m.finish(ctx, a.Value)
		case a.NodeID != members[i].ID: // a different node responds at its address
			continue
		case !a.OK:
			m.highest = max(m.highest, a.Promised.Round)
			m.notices.log(hclog.Info, "refusal "+members[i].ID, "node has not agreed to form the cluster yet", "node", members[i].ID, "reason", a.Reason)
			continue
		}
		members[i].Incarnation = a.Incarnation
		yes = append(yes, members[i])
		if a.Value != nil && (best == nil || best.Accepted.less(a.Accepted)) {
			best = a
		}
	}
	if best == nil {
		return yes, nil, nil
	}
	return yes, best.Value, nil
}

// askAll sends req to all candidates in parallel. The result has nil for each node that does not
// respond.
func (m *Manager) askAll(ctx context.Context, f electorate, req BootstrapRequest) []*BootstrapResponse {
	ctx, cancel := context.WithTimeout(ctx, m.time.probe)
	defer cancel()
	out := make([]*BootstrapResponse, len(f.candidates))
	var wg sync.WaitGroup
	for i, c := range f.candidates {
		wg.Go(func() {
			var r BootstrapResponse
			if err := m.askOutside(ctx, c, "/cluster/bootstrap", methodVote, req, &r); err != nil {
				m.notices.log(hclog.Debug, "bootstrap "+c.base, "node does not respond", "address", c.base, "error", err)
				return
			}
			out[i] = &r
		})
	}
	wg.Wait()
	return out
}
