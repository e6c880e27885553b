package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/raftstore"
)

// enter brings a node without state into a cluster, a new or an existing one. It returns when the
// node has state, or with an error that further attempts would repeat.
func (m *Manager) enter(ctx context.Context) error {
	b := sleep.Backoff{First: m.time.retryMin, Limit: m.time.retryMax, Jitter: true}
	for !m.store.HasState() && !m.store.Removed() {
		if err := m.attempt(ctx); err != nil {
			return err
		}
		if m.store.HasState() {
			break
		}
		if err := sleep.For(ctx, b.Next()); err != nil {
			return err
		}
	}
	return nil
}

// attempt makes one attempt. It only returns errors that further attempts would repeat.
func (m *Manager) attempt(ctx context.Context) error {
	if v := m.votes.decided(); v.has(m.cfg.NodeID, m.store.Incarnation()) {
		return m.bootstrapper.finish(ctx, v) // crashed between the agreement and the bootstrap
	}
	if len(m.cfg.Join) == 0 {
		return m.bootstrapper.runAlone()
	}
	v := m.finder.discover(ctx, m.cfg.Join)
	var err error
	if old := formed(v); len(old) > 0 {
		m.bootstrapper.resetDelay()
		err = m.joinAny(ctx, old)
	} else if m.cfg.BootstrapExpect > 0 && m.store.ClusterID() == "" {
		err = m.bootstrapper.proposeWhenDue(ctx, v)
	} else {
		m.notices.log(hclog.Info, "join", "waiting for a cluster", "join", m.cfg.Join)
	}
	if errors.Is(err, ErrMemberExists) || errors.Is(err, ErrNotAdmitted) || isUnprotected(err) {
		m.faults.reportRefusal(err)
	} else if err != nil && ctx.Err() == nil {
		m.notices.log(hclog.Warn, "join failed", "could not join yet, trying again", "error", err)
	}
	return nil
}

// formed returns the nodes that belong to a cluster already.
func formed(v discovery) []foundNode {
	var out []foundNode
	for _, s := range v.nodes {
		if s.status.HasState {
			out = append(out, s)
		}
	}
	return out
}

// joinAny sends a join to one node after the other until one succeeds. Nodes of different clusters
// are an error of the configuration, because this node could join the wrong one.
func (m *Manager) joinAny(ctx context.Context, nodes []foundNode) error {
	for _, s := range nodes[1:] {
		first, other := nodes[0].status.ClusterID, s.status.ClusterID
		if first != "" && other != "" && first != other {
			return fmt.Errorf("the join addresses lead to different clusters: %s is in %s, %s in %s: %w",
				nodes[0].base, first, s.base, other, raftstore.ErrWrongCluster)
		}
	}
	// Earlier versions neither check this node's protection nor forward it, so they come last.
	slices.SortStableFunc(nodes, func(a, b foundNode) int {
		return cmp.Compare(b.status.NewestFormat, a.status.NewestFormat)
	})
	var last error
	for _, s := range nodes {
		_, err := m.joinThrough(ctx, s)
		if err == nil {
			return nil
		}
		last = fmt.Errorf("joining through %s: %w", s.base, err)
		if ctx.Err() != nil || isUnprotected(err) {
			break
		}
	}
	return last
}

// joinThrough sends one join and stores the cluster's id.
func (m *Manager) joinThrough(ctx context.Context, s foundNode) (JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, m.time.joinCall)
	defer cancel()
	var resp JoinResponse
	req := m.announcement(false)
	if s.status.NewestFormat >= logformat.V7 { // the API of an earlier version refuses the field
		req.Protection = m.cfg.Protection
	} else if s.needsTokens && entersEmpty(req) {
		err := checkProtection(req.NodeID, m.cfg.Protection, s.status.NodeID, Protection{Tokens: true})
		if err != nil {
			return resp, err
		}
	}
	if err := m.finder.askOutside(ctx, s, "/cluster/join", methodEnter, req, &resp); err != nil {
		return resp, err
	}
	if resp.ClusterID == "" {
		return resp, errors.New("the response has no cluster id")
	}
	return resp, m.bootstrapper.adopt(resp)
}

// SendJoin makes this node join the cluster of the node whose API is at addr, and returns when the
// leader has reached it. It may be repeated. Errors: ErrWrongCluster if this node has the state of
// another cluster; ErrNotFormed if the node at addr has no cluster; ErrUnreachable if there is no
// node; raftstore.ErrRemoved if this node was removed; ErrMemberExists if the member with this
// node's id has another data directory; ErrNotAdmitted; *InvalidError.
func (m *Manager) SendJoin(ctx context.Context, addr string) (JoinResponse, error) {
	var resp JoinResponse
	if m.store.Removed() {
		return resp, m.removedError()
	}
	s, err := m.reach(ctx, m.cfg.withScheme(addr))
	if err != nil {
		return resp, fmt.Errorf("joining through %s: %w", addr, err)
	}
	if err := m.checkTarget(s); err != nil {
		return resp, err
	}
	b := sleep.Backoff{First: m.time.retryMin, Limit: m.time.retryMax, Jitter: true}
	for {
		resp, err = m.joinThrough(ctx, *s)
		if err == nil && m.store.HasState() {
			return resp, nil
		}
		if err != nil && !temporary(err) {
			return resp, fmt.Errorf("joining through %s: %w", s.base, err)
		}
		if werr := sleep.For(ctx, b.Next()); werr != nil {
			return resp, fmt.Errorf("joining through %s: %w", s.base, errors.Join(err, werr))
		}
	}
}

// reach returns the node at an address from an operator; of several, one whose cluster this node
// can join. The error is ErrUnreachable, unless a node responded with an error of its own.
func (m *Manager) reach(ctx context.Context, addr string) (*foundNode, error) {
	ctx, cancel := context.WithTimeout(ctx, m.time.probe)
	defer cancel()
	p := m.finder.probe(ctx, addr)
	if len(p.nodes) > 0 {
		for i := range p.nodes {
			if m.checkTarget(&p.nodes[i]) == nil {
				return &p.nodes[i], nil
			}
		}
		return &p.nodes[0], nil // the caller reports why this node cannot join it
	}
	err := p.err
	if Code(err) != "" {
		return nil, err
	}
	// The cause is not wrapped: a deadline in it would make the outcome of the join look unknown.
	hint := "check that a node runs there and that no firewall is in between"
	if nonNodeResponded(err) {
		hint = "it must be a node's API address, not its Raft address"
	}
	if otherwise := explainTLS(err); otherwise != "" {
		hint = otherwise
	}
	return nil, fmt.Errorf("%w: %s; %s", ErrUnreachable, err.Error(), hint)
}

// checkTarget returns an error if this node cannot join the cluster of s.
func (m *Manager) checkTarget(s *foundNode) error {
	switch own, its := m.store.ClusterID(), s.status.ClusterID; {
	case s.status.NodeID == m.cfg.NodeID:
		return &InvalidError{Field: "join", Why: s.base + " is this node itself"}
	case !s.status.HasState:
		return fmt.Errorf("%s: %w", s.base, ErrNotFormed)
	case own != "" && its != "" && own != its:
		return fmt.Errorf("this node belongs to cluster %s, %s to %s; to join another cluster, stop this node and "+
			"rename its data directory, which may have the only copy of its data: %w",
			own, s.base, its, raftstore.ErrWrongCluster)
	}
	return nil
}

// temporary reports whether another attempt may succeed.
func temporary(err error) bool {
	switch Code(err) {
	case "no_leader", "not_leader", "not_member", "not_ready", "shutting_down", "overloaded", "outcome_unknown":
		return true
	case "":
		return errors.Is(err, context.DeadlineExceeded)
	}
	return false
}
