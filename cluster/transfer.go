package cluster

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/raftstore"
)

// Transfer transfers leadership to node to or, if to is empty, to the first voter to store a new
// entry. Any node forwards it to the leader. It returns the id of the new leader. It succeeds if to
// leads already.
//
// Errors: ErrUnknownMember; ErrNotVoter; ErrLastVoter (there is no other voter); ErrTransferFailed
// (this leader still leads); and those of raftstore.Store.Apply.
func (m *Manager) Transfer(ctx context.Context, to string) (string, error) {
	resp, err := m.onLeader(ctx, methodTransfer, idRequest{ID: to}, false, m.leader.transfer)
	return resp.ID, err
}

// transfer is Manager.Transfer on the leader.
func (l *leader) transfer(ctx context.Context, req idRequest) (idRequest, error) {
	l.changes.lock()
	defer l.changes.unlock()
	servers := l.store.Servers()
	if req.ID != "" {
		server, _ := find(servers, req.ID, "")
		switch {
		case server == nil:
			return idRequest{}, fmt.Errorf("%s: %w", req.ID, ErrUnknownMember)
		case req.ID == l.cfg.NodeID:
			return req, nil
		case !server.Voter:
			return idRequest{}, fmt.Errorf("%s: %w", req.ID, ErrNotVoter)
		}
	}
	if voters(servers) == 1 {
		return idRequest{}, fmt.Errorf("there is no other voter to lead: %w", ErrLastVoter)
	}
	id, err := l.handOver(ctx, req.ID)
	return idRequest{ID: id}, err
}

// handOver transfers leadership to a voter, or to any if to is "", and waits until this node knows
// the new leader.
func (l *leader) handOver(ctx context.Context, to string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, l.time.forward)
	defer cancel()
	if err := l.store.Transfer(ctx, to); err != nil {
		return "", fmt.Errorf("%w: %w", ErrTransferFailed, err)
	}
	for {
		changed := l.store.LeaderChanges()
		if id, _, ok := l.store.Leader(); ok && id != l.cfg.NodeID {
			l.log.Info("leadership transferred", "to", id)
			return id, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return "", fmt.Errorf("waiting for the next leader: %w", raftstore.ErrNoLeader)
		}
	}
}

// TakeSnapshot makes the leader take a Raft snapshot now. Any node forwards it. It returns an index
// that the snapshot includes. Errors: raftstore.ErrDiskFull.
func (m *Manager) TakeSnapshot(ctx context.Context) (uint64, error) {
	resp, err := m.onLeader(ctx, methodSnapshot, none{}, true, m.leader.snapshot)
	return resp.Index, err
}

func (l *leader) snapshot(ctx context.Context, _ none) (indexResponse, error) {
	index := l.store.AppliedIndex()
	if err := l.store.TakeSnapshot(ctx); err != nil {
		return indexResponse{}, fmt.Errorf("taking snapshot: %w", err)
	}
	return indexResponse{Index: index}, nil
}
