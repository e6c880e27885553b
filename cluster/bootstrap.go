package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/logformat"
)

// bootstrapper gives a node without state its cluster id. It agrees with other nodes on a new
// cluster by single-decree Paxos, as a proposer (this file) and as an acceptor (accept.go). form.go
// stores the result, or the id of a cluster that the node has joined.
type bootstrapper struct {
	*env
	store  identity
	votes  *votes
	finder *finder
	faults *faults

	// formMu serializes setting the cluster id.
	formMu failpoint.Mutex

	// Only the goroutine of Manager.Run proposes, so these need no lock.
	readySince   time.Time // since when there are enough nodes to propose; zero if there are not
	highestRound uint64    // the highest round for which a node has refused this one's ballot
}

// maxBootstrapMembers bounds the number of members in a bootstrap request.
const maxBootstrapMembers = 101

// electorate is the set of nodes that could form a cluster.
type electorate struct {
	candidates []foundNode // the other nodes that have no state and the same bootstrap_expect, sorted by id
	majority   int         // counts all nodes that may have a vote
}

// candidates returns the nodes that could form a cluster. Nodes that only join do not count for
// the majority, because they never vote.
func (b *bootstrapper) candidates(v discovery) electorate {
	acceptors := 1
	var e electorate
	for _, s := range v.nodes {
		switch s.status.BootstrapExpect {
		case b.cfg.BootstrapExpect:
			e.candidates = append(e.candidates, s)
			acceptors++
		case 0: // the node only joins
		default:
			acceptors++
			b.notices.log(hclog.Warn, "expect "+s.status.NodeID,
				"node has another bootstrap_expect and is ignored; set the same on all nodes",
				"node", s.status.NodeID, "its", s.status.BootstrapExpect, "ours", b.cfg.BootstrapExpect)
		}
	}
	slices.SortFunc(e.candidates, func(x, y foundNode) int { return cmp.Compare(x.status.NodeID, y.status.NodeID) })
	e.majority = acceptors/2 + 1
	return e
}

// proposeWhenDue proposes a cluster when there are enough nodes: the node with the smallest id
// proposes at once, and each further node after a longer delay, in case the earlier ones fail.
// Several proposers at once are safe (see votes), only slower.
func (b *bootstrapper) proposeWhenDue(ctx context.Context, v discovery) error {
	e := b.candidates(v)
	if 1+len(e.candidates) < max(b.cfg.BootstrapExpect, e.majority) {
		b.resetDelay()
		b.logWaiting(e)
		return nil
	}
	// A majority of empty nodes does not prove that there is no cluster. If three of five nodes
	// lose their disks, only the other two know of it.
	if len(v.unreachable) > 0 {
		b.resetDelay()
		b.notices.log(hclog.Info, "bootstrap",
			"waiting for all join addresses, because a node there may have a cluster: "+
				"start these nodes, or remove them from raft.join if they have no data", "addresses", v.unreachable)
		return nil
	}
	if b.readySince.IsZero() {
		b.readySince = time.Now()
	}
	rank := 0
	for _, c := range e.candidates {
		if c.status.NodeID < b.cfg.NodeID {
			rank++
		}
	}
	if time.Since(b.readySince) < time.Duration(rank)*b.time.stagger {
		b.notices.log(hclog.Info, "bootstrap",
			"there are enough nodes; waiting for "+e.candidates[0].status.NodeID+" to form the cluster")
		return nil
	}
	return b.propose(ctx, e)
}

// resetDelay restarts the delay before this node proposes a cluster.
func (b *bootstrapper) resetDelay() { b.readySince = time.Time{} }

func (b *bootstrapper) logWaiting(e electorate) {
	names := []string{b.cfg.NodeID + " (this node)"}
	for _, c := range e.candidates {
		names = append(names, c.status.NodeID)
	}
	missing := max(b.cfg.BootstrapExpect, e.majority) - len(names)
	b.notices.log(hclog.Info, "bootstrap",
		fmt.Sprintf("waiting for %d more node(s): seen %s", missing, strings.Join(names, ", ")))
}

// propose runs one round of the agreement. It also returns nil if there was no agreement; the
// caller tries again.
func (b *bootstrapper) propose(ctx context.Context, e electorate) error {
	kept := b.votes.current()
	ballot := Ballot{Round: max(kept.Promised.Round, b.highestRound) + 1, Node: b.cfg.NodeID}
	promised, value, err := b.runPhase(ctx, e, BootstrapRequest{Phase: PhasePrepare, Ballot: ballot})
	if err != nil || len(promised) < e.majority {
		return err
	}
	if value == nil { // nothing was accepted before, so this node may choose
		if len(promised) < b.cfg.BootstrapExpect {
			return nil
		}
		value = b.newValue(e, promised)
	}
	accepted, _, err := b.runPhase(ctx, e, BootstrapRequest{Phase: PhaseAccept, Ballot: ballot, Value: value})
	if err != nil || len(accepted) < e.majority {
		return err
	}
	b.log.Info("agreed on a cluster", "cluster_id", value.ClusterID, "members", len(value.Members))
	return b.finish(ctx, value)
}

// newValue returns a new cluster of the nodes that have promised, preferring the smallest ids.
func (b *bootstrapper) newValue(e electorate, promised []BootstrapMember) *BootstrapValue {
	slices.SortFunc(promised, func(x, y BootstrapMember) int { return cmp.Compare(x.ID, y.ID) })
	value := &BootstrapValue{ClusterID: uuid.New().String(), Members: slices.Clone(promised[:b.cfg.BootstrapExpect])}
	format := b.cfg.NewestFormat
	for _, c := range e.candidates {
		format = min(format, c.status.NewestFormat)
	}
	if format > logformat.First {
		value.Format = format
	}
	return value
}

// runPhase sends one phase to all candidates and this node itself. It returns the nodes that
// agreed, and the value with the highest ballot that any of them had accepted before. It returns no
// nodes if one of them has state (this node then joins it) or knows the decided value (this node
// adopts it at once).
func (b *bootstrapper) runPhase(
	ctx context.Context, e electorate, req BootstrapRequest,
) ([]BootstrapMember, *BootstrapValue, error) {
	req.From = b.cfg.NodeID
	req.Expect = b.cfg.BootstrapExpect
	req.Protection = b.cfg.Protection
	own, err := b.agree(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	members := []BootstrapMember{b.self()}
	responses := []*BootstrapResponse{&own}
	for _, c := range e.candidates {
		members = append(members, BootstrapMember{ID: c.status.NodeID, Address: c.status.Address})
	}
	responses = append(responses, b.askAll(ctx, e, req)...)
	var yes []BootstrapMember
	var best *BootstrapResponse
	for i, a := range responses {
		switch {
		case a == nil:
			continue
		case a.HasState:
			return nil, nil, nil
		case a.Decided && a.Value != nil:
			return nil, nil, b.finish(ctx, a.Value)
		case a.NodeID != members[i].ID: // a different node responds at its address
			continue
		case !sameProtection(a.Protection, b.cfg.Protection): // a node of an earlier version agrees anyway
			b.faults.reportRefusal(fmt.Errorf("no cluster forms with node %s: %s", a.NodeID, otherProtection))
			continue
		case !a.OK:
			b.highestRound = max(b.highestRound, a.Promised.Round)
			b.notices.log(hclog.Info, "refusal "+members[i].ID,
				"node has not agreed to form the cluster yet", "node", members[i].ID, "reason", a.Reason)
			continue
		}
		members[i].Incarnation = a.Incarnation
		members[i].APIAddress = a.APIAddress // not from the status, which can be forged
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
func (b *bootstrapper) askAll(ctx context.Context, e electorate, req BootstrapRequest) []*BootstrapResponse {
	ctx, cancel := context.WithTimeout(ctx, b.time.probe)
	defer cancel()
	out := make([]*BootstrapResponse, len(e.candidates))
	var wg sync.WaitGroup
	for i, c := range e.candidates {
		wg.Go(func() {
			var r BootstrapResponse
			if err := b.finder.askOutside(ctx, c, "/cluster/bootstrap", methodVote, req, &r); err != nil {
				b.notices.log(hclog.Debug, "bootstrap "+c.base,
					"node does not respond", "address", c.base, "error", err)
				return
			}
			out[i] = &r
		})
	}
	wg.Wait()
	return out
}
