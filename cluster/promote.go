package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

const (
	// steadyRounds is how many rounds in a row a node must keep up.
	steadyRounds = 3
	// maxLag is how many entries it may lag in the rounds after the first.
	maxLag = 1024
)

// progress tracks how the joining nodes catch up while this node leads.
type progress struct {
	target uint64         // this node's applied index one round ago
	steady map[string]int // rounds in a row that a joiner kept up
}

// promote gives a vote to joining nodes that have caught up: in one round the node has all entries
// that this node had applied a round before, and in the next ones it lags by at most maxLag
// entries. There is no time limit, because a node may be installing a snapshot.
func (r *reconciler) promote(
	ctx context.Context, servers []raftstore.Server, records map[string]*record.Member, infos map[string]nodeInfo,
) error {
	// Each round starts with an empty map, so a node that misses a round counts from zero again.
	last := r.progress
	steady := map[string]int{}
	r.progress = progress{target: r.store.AppliedIndex(), steady: steady}
	if last.target == 0 { // the first round only sets the target
		return nil
	}
	for _, s := range servers {
		info, responded := infos[s.ID]
		awaitsVote := !s.Voter && records[s.ID].GetWantVoter()
		healthy := responded && !info.Removed && !info.Diverged
		if !awaitsVote || !healthy {
			continue
		}
		slack := uint64(0)
		if last.steady[s.ID] > 0 {
			slack = maxLag
		}
		if info.Applied == 0 || info.Applied+slack < last.target {
			r.notices.log(hclog.Info, "catching up "+s.ID, "node is catching up before it gets a vote", "node", s.ID)
			continue
		}
		steady[s.ID] = last.steady[s.ID] + 1
		if steady[s.ID] < steadyRounds {
			continue
		}
		if err := r.audit("promote", s.ID, s.Address, r.store.Promote(ctx, s.ID)); err != nil {
			return fmt.Errorf("giving node %s a vote: %w", s.ID, err)
		}
		r.log.Info("node has caught up and is now a voter", "node", s.ID, "applied", info.Applied)
	}
	return nil
}
