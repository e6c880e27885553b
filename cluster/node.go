package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// caller sends requests to other nodes; *peer.Client implements it.
type caller interface {
	Call(ctx context.Context, id, addr string, method uint16, body []byte) ([]byte, error)
}

// Joined reports whether this node is in its cluster's configuration according to its local state,
// and was not removed.
func (m *Manager) Joined() bool {
	return !m.store.Removed() && m.store.HasState() && m.isMember(m.cfg.NodeID)
}

// isMember reports whether this node's configuration has the node id.
func (m *Manager) isMember(id string) bool {
	servers, err := m.store.Servers()
	self, _ := find(servers, id, "")
	return err == nil && self != nil
}

// Removed says whether this node was removed from its cluster.
func (m *Manager) Removed() bool { return m.store.Removed() }

// markRemoved makes this node stop serving. The mark is durable when it returns.
func (m *Manager) markRemoved() error {
	if m.store.Removed() {
		return nil
	}
	if err := m.store.MarkRemoved(); err != nil {
		return fmt.Errorf("recording the removal: %w", err)
	}
	m.logRemoved()
	return nil
}

func (m *Manager) logRemoved() {
	m.notices.log(hclog.Error, "removed", m.removedError().Error())
}

func (m *Manager) removedError() error {
	return fmt.Errorf("this node was removed from cluster %s and does not serve requests; to let it join again, stop it, clear its data directory %s and start it: %w",
		m.store.ClusterID(), m.cfg.DataDir, raftstore.ErrRemoved)
}

// announcement returns this node's own join request.
func (m *Manager) announcement(rejoin bool) JoinRequest {
	return JoinRequest{
		NodeID: m.cfg.NodeID, Address: m.cfg.RaftAddr, APIAddress: m.cfg.APIAddr,
		ClusterID: m.store.ClusterID(), Rejoin: rejoin, Incarnation: m.store.Incarnation(), Format: m.cfg.NewestFormat,
	}
}

// initialMember returns one of the initial members of the cluster, or nil. A member record, if
// there is one, is more recent.
func (m *Manager) initialMember(id string) *BootstrapMember {
	v := m.votes.decided()
	if v == nil || v.ClusterID != m.store.ClusterID() {
		return nil
	}
	return v.member(id)
}

// configuration returns the servers of the Raft configuration and the member records.
func (m *Manager) configuration() ([]raftstore.Server, map[string]*record.Member, error) {
	servers, err := m.store.Servers()
	if err != nil {
		return nil, nil, fmt.Errorf("reading configuration: %w", err)
	}
	records, err := m.members()
	return servers, records, err
}

// audit reports a change of membership that has ended with err, unless it certainly had no effect.
// It returns err.
func (m *Manager) audit(event, id, addr string, err error) error {
	if m.cfg.Audit != nil && (err == nil || errors.Is(err, raftstore.ErrOutcomeUnknown)) {
		m.cfg.Audit(event, id, addr, err == nil)
	}
	return err
}

// setMember writes a member record if it differs from have, and reports whether it did. Only
// the leader may call it.
func (m *Manager) setMember(ctx context.Context, have *record.Member, want *command.MemberSet) (bool, error) {
	if sameMember(have, want) {
		return false, nil
	}
	if _, err := m.store.Apply(ctx, command.Type_TYPE_MEMBER_SET, want, ""); err != nil {
		return false, fmt.Errorf("recording member %s: %w", want.Id, err)
	}
	return true, nil
}

// sameMember reports whether a member record, which may be nil, has all that want would write.
func sameMember(have *record.Member, want *command.MemberSet) bool {
	return have != nil && have.RaftAddress == want.RaftAddress && have.ApiAddress == want.ApiAddress &&
		have.WantVoter == want.WantVoter && have.Incarnation == want.Incarnation
}

// dropMember removes a member record. Leader only.
func (m *Manager) dropMember(ctx context.Context, id string) error {
	if _, err := m.store.Apply(ctx, command.Type_TYPE_MEMBER_REMOVE, &command.MemberRemove{Id: id}, ""); err != nil {
		return fmt.Errorf("removing record of member %s: %w", id, err)
	}
	return nil
}

// info returns this node's description of itself for other nodes.
func (m *Manager) info() nodeInfo {
	i := nodeInfo{
		ID: m.cfg.NodeID, Address: m.cfg.RaftAddr, APIAddress: m.cfg.APIAddr,
		Applied: m.store.AppliedIndex(), Leader: m.store.IsLeader(), Removed: m.store.Removed(), LastContactMS: -1,
		Incarnation: m.store.Incarnation(), Version: m.cfg.Version, Format: m.cfg.NewestFormat,
		Diverged: m.store.Diverged() != nil, DiskFree: m.store.FreeSpace(), Stale: !m.store.KeptUpWithin(m.time.behindAfter),
		DiskFull: m.store.CheckFreeSpace() != nil, Clock: m.cfg.Clock().UnixMilli(), //nolint:forbidigo // a date
	}
	if m.cfg.Backup != nil {
		i.Backup = m.cfg.Backup()
	}
	if !i.Removed && !i.Diverged { // a recovery must not choose such a node
		i.LastLogTerm, i.LastLogIndex = m.store.LastLog()
	}
	if i.Leader {
		i.LastContactMS = 0
	} else if _, _, ok := m.store.Leader(); ok {
		if d := m.store.LastContact(); d >= 0 {
			i.LastContactMS = d.Milliseconds()
		}
	}
	return i
}

// ask requests one node's info, for at most timing.ask.
func (m *Manager) ask(ctx context.Context, s raftstore.Server) (nodeInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, m.time.ask)
	defer cancel()
	begin := time.Now()
	info, err := call[nodeInfo](ctx, m, s.ID, s.Address, methodInfo, none{})
	if err != nil {
		return nodeInfo{}, fmt.Errorf("asking node %s: %w", s.ID, err)
	}
	info.offset = time.UnixMilli(info.Clock).Sub(m.cfg.Clock().Add(-time.Since(begin) / 2))
	return info, nil
}

// askServers asks all servers in parallel. The result has nil for each server that does not
// respond. For this node it makes no request.
func (m *Manager) askServers(ctx context.Context, servers []raftstore.Server) []*nodeInfo {
	out := make([]*nodeInfo, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		if s.ID == m.cfg.NodeID {
			own := m.info()
			out[i] = &own
			continue
		}
		wg.Go(func() {
			if info, err := m.ask(ctx, s); err == nil {
				out[i] = &info
			}
		})
	}
	wg.Wait()
	markBehind(out)
	return out
}

// askSome asks the servers for which pick returns true.
func (m *Manager) askSome(ctx context.Context, servers []raftstore.Server, pick func(raftstore.Server) bool) map[string]nodeInfo {
	var picked []raftstore.Server
	for _, s := range servers {
		if pick(s) {
			picked = append(picked, s)
		}
	}
	out := map[string]nodeInfo{}
	for _, info := range m.askServers(ctx, picked) {
		if info != nil {
			out[info.ID] = *info
		}
	}
	return out
}
