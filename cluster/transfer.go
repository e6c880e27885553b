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
	resp, err := onLeader(ctx, m, methodTransfer, idRequest{ID: to}, false, m.transferHere)
	return resp.ID, err
}

// transferHere is Transfer on the leader.
func (m *Manager) transferHere(ctx context.Context, req idRequest) (idRequest, error) {
	m.changeMu.Lock()
	defer m.changeMu.Unlock()
	servers, err := m.store.Servers()
	if err != nil {
		return idRequest{}, fmt.Errorf("reading configuration: %w", err)
	}
	if req.ID != "" {
		server, _ := find(servers, req.ID, "")
		switch {
		case server == nil:
			return idRequest{}, fmt.Errorf("%s: %w", req.ID, ErrUnknownMember)
		case req.ID == m.cfg.NodeID:
			return req, nil
		case !server.Voter:
			return idRequest{}, fmt.Errorf("%s: %w", req.ID, ErrNotVoter)
		}
	}
	if voters(servers) == 1 {
		return idRequest{}, fmt.Errorf("there is no other voter to lead: %w", ErrLastVoter)
	}
	id, err := m.handOver(ctx, req.ID)
	return idRequest{ID: id}, err
}

// handOver transfers leadership to a voter, or to any if to is "", and waits until this node knows
// the new leader.
func (m *Manager) handOver(ctx context.Context, to string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, m.time.forward)
	defer cancel()
	if err := m.store.Transfer(ctx, to); err != nil {
		return "", fmt.Errorf("%w: %w", ErrTransferFailed, err)
	}
	for {
		changed := m.store.LeaderChanges()
		if id, _, ok := m.store.Leader(); ok && id != m.cfg.NodeID {
			m.log.Info("leadership transferred", "to", id)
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
	resp, err := onLeader(ctx, m, methodSnapshot, none{}, true, m.snapshotHere)
	return resp.Index, err
}

func (m *Manager) snapshotHere(ctx context.Context, _ none) (indexResponse, error) {
	index := m.store.AppliedIndex()
	if err := m.store.TakeSnapshot(ctx); err != nil {
		return indexResponse{}, fmt.Errorf("taking snapshot: %w", err)
	}
	return indexResponse{Index: index}, nil
}
