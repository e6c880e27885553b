package cluster

import (
	"context"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/repository"
)

// Bootstrap handles POST /cluster/bootstrap, with which nodes without TLS form a cluster.
func (m *Manager) Bootstrap(ctx context.Context, req BootstrapRequest) (BootstrapResponse, error) {
	if m.cfg.requiresTLS() {
		return BootstrapResponse{}, &InvalidError{
			Field: "from",
			Why: "is not authenticated: nodes with TLS form a cluster over their Raft port, see " +
				repository.URL + "docs/tls.md#tls-between-nodes",
		}
	}
	return m.bootstrapper.agree(ctx, req)
}

// agree handles another node's request for this node's vote on a new cluster, or for storing the
// decided cluster. A refusal is a response, not an error.
func (b *bootstrapper) agree(_ context.Context, req BootstrapRequest) (BootstrapResponse, error) {
	if err := checkBootstrap(req); err != nil {
		return BootstrapResponse{}, err
	}
	resp, err := b.vote(req)
	resp.NodeID = b.cfg.NodeID
	resp.Incarnation = b.store.Incarnation()
	resp.APIAddress = b.cfg.APIAddr
	resp.HasState = b.store.HasState()
	resp.Protection = b.cfg.Protection
	return resp, err
}

func (b *bootstrapper) vote(req BootstrapRequest) (BootstrapResponse, error) {
	switch {
	case b.store.Removed():
		return BootstrapResponse{Reason: "this node was removed from its cluster"}, nil
	case b.store.HasState():
		same := req.Value != nil && req.Value.ClusterID == b.store.ClusterID()
		return BootstrapResponse{OK: req.Phase == PhaseDecide && same, Reason: "this node already has Raft state"}, nil
	case req.Phase == PhaseDecide:
		if err := b.form(req.Value); err != nil {
			return BootstrapResponse{Reason: err.Error()}, err
		}
		return BootstrapResponse{OK: true}, nil
	case b.cfg.BootstrapExpect == 0 || req.Expect != b.cfg.BootstrapExpect:
		return BootstrapResponse{Reason: "this node has a different bootstrap_expect"}, nil
	case !sameProtection(req.Protection, b.cfg.Protection):
		return BootstrapResponse{Reason: otherProtection}, nil
	case b.store.ClusterID() != "" && b.votes.decided() == nil:
		return BootstrapResponse{Reason: "this node is joining cluster " + b.store.ClusterID()}, nil
	case req.Phase == PhasePrepare:
		return b.votes.prepare(req.Ballot)
	default:
		return b.votes.accept(req.Ballot, req.Value)
	}
}

// checkBootstrap checks a request from outside: nodes of this version send only valid ones.
func checkBootstrap(req BootstrapRequest) error {
	switch req.Phase {
	case PhasePrepare:
		return checkBallot(req.Ballot)
	case PhaseAccept:
		if err := checkBallot(req.Ballot); err != nil {
			return err
		}
		return checkValue(req.Value)
	case PhaseDecide:
		return checkValue(req.Value)
	}
	return &InvalidError{Field: "phase", Why: "must be prepare, accept or decide"}
}

func checkBallot(b Ballot) error {
	if b.Round == 0 || b.Node == "" {
		return &InvalidError{Field: "ballot", Why: "needs a round and a node id"}
	}
	return nil
}

func checkValue(v *BootstrapValue) error {
	if v == nil || v.ClusterID == "" || len(v.Members) == 0 || len(v.Members) > maxBootstrapMembers {
		return &InvalidError{Field: "value", Why: "needs a cluster id and members"}
	}
	if v.Format > logformat.Newest {
		return &InvalidError{Field: "value", Why: "has a format of the log that this version does not read"}
	}
	for _, m := range v.Members {
		if m.ID == "" || m.Address == "" {
			return &InvalidError{Field: "value", Why: "every member needs an id and an address"}
		}
	}
	return nil
}
