package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// reconcileLoop runs on every node and works while the node leads. It keeps the cluster's id in the
// replicated state, raises the format of the log, keeps exactly one member record for each server
// of the Raft configuration, and gives votes to nodes that have caught up.
func (m *Manager) reconcileLoop(ctx context.Context) {
	p, known := promoter{}, knownFormats{}
	for {
		elected := m.store.LeaderChanges()
		busy := false
		if m.store.IsLeader() && !m.store.Removed() {
			var err error
			busy, err = m.reconcile(ctx, &p, known)
			if err != nil && ctx.Err() == nil {
				m.notices.log(hclog.Warn, "reconcile", "cannot update the member records or votes; trying again", "error", err)
			}
		} else {
			clear(known) // a member may be started with an earlier version before this node leads again
		}
		var err error
		if busy {
			err = sleep.For(ctx, m.time.reconcile)
		} else { // until something changes; the interval is for missed notifications
			p = promoter{}
			err = pauseOr(ctx, m.time.idle, elected, m.changed)
		}
		if err != nil {
			return
		}
	}
}

// reconcile does one pass. busy says that another one is needed soon.
func (m *Manager) reconcile(ctx context.Context, p *promoter, known knownFormats) (busy bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, m.time.forward)
	defer cancel()
	if m.store.FSM().ClusterID() == "" {
		init := &command.ClusterInit{ClusterId: m.store.ClusterID()}
		if _, err := m.store.Apply(ctx, command.Type_TYPE_CLUSTER_INIT, init, ""); err != nil {
			return true, fmt.Errorf("recording cluster id: %w", err)
		}
	}
	if err := m.raiseFormat(ctx, known); err != nil {
		return true, err
	}
	servers, records, err := m.configuration()
	if err != nil || reconciled(servers, records) {
		return err != nil, err
	}
	return true, m.reconcileMembers(ctx, p, servers, records)
}

// reconciled reports whether every server has a correct record and the vote that it should have,
// and there are no other records.
func reconciled(servers []raftstore.Server, records map[string]*record.Member) bool {
	for _, s := range servers {
		rec := records[s.ID]
		if rec == nil || rec.RaftAddress != s.Address || (rec.WantVoter && !s.Voter) {
			return false
		}
	}
	return len(records) == len(servers)
}

func (m *Manager) reconcileMembers(ctx context.Context, p *promoter, servers []raftstore.Server, records map[string]*record.Member) error {
	// The requests take up to a second, so the lock is taken after them.
	infos := m.askSome(ctx, servers, func(s raftstore.Server) bool {
		rec := records[s.ID]
		return rec == nil || (!s.Voter && rec.WantVoter)
	})
	m.changeMu.Lock()
	defer m.changeMu.Unlock()
	// A join or leave may have changed the configuration.
	servers, records, err := m.configuration()
	if err != nil {
		return err
	}
	if err := m.fixRecords(ctx, servers, records, infos); err != nil {
		return err
	}
	return m.promote(ctx, p, servers, records, infos)
}

// fixRecords updates the member records from the Raft configuration, which decides who is a member
// and at which Raft address.
func (m *Manager) fixRecords(ctx context.Context, servers []raftstore.Server, records map[string]*record.Member, infos map[string]nodeInfo) error {
	in := map[string]bool{}
	for _, s := range servers {
		in[s.ID] = true
		want := &command.MemberSet{Id: s.ID, RaftAddress: s.Address}
		if rec := records[s.ID]; rec != nil {
			want.ApiAddress, want.WantVoter, want.Incarnation = rec.ApiAddress, rec.WantVoter, rec.Incarnation
		} else if initialMember := m.initialMember(s.ID); initialMember != nil && s.Voter {
			want.ApiAddress, want.WantVoter, want.Incarnation = initialMember.APIAddress, true, initialMember.Incarnation
		} else if info, ok := infos[s.ID]; ok && s.Voter {
			want.ApiAddress, want.WantVoter, want.Incarnation = info.APIAddress, true, info.Incarnation
		} else {
			continue // the node announces its addresses later
		}
		_, err := m.setMember(ctx, records[s.ID], want)
		if err != nil {
			return err
		}
	}
	for id := range records {
		if in[id] {
			continue
		}
		if err := m.dropMember(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// Catching up.
const (
	// steadyRounds is how many rounds in a row a node must keep up.
	steadyRounds = 3
	// nearby is how many entries it may lag in the rounds after the first.
	nearby = 1024
)

// promoter tracks how the joining nodes catch up while this node leads.
type promoter struct {
	target uint64         // this node's applied index one round ago
	steady map[string]int // rounds in a row that a joiner kept up
}

// promote gives a vote to joining nodes that have caught up: in one round the node has all entries
// that this node had applied a round before, and in the next ones it lags by at most nearby
// entries. There is no time limit, because a node may be installing a snapshot.
func (m *Manager) promote(ctx context.Context, p *promoter, servers []raftstore.Server, records map[string]*record.Member, infos map[string]nodeInfo) error {
	target, steady := p.target, map[string]int{}
	p.target = m.store.AppliedIndex()
	defer func() { p.steady = steady }()
	if target == 0 {
		return nil
	}
	for _, s := range servers {
		info, responded := infos[s.ID]
		if s.Voter || !responded || info.Removed || info.Diverged || !records[s.ID].GetWantVoter() {
			continue
		}
		slack := uint64(0)
		if p.steady[s.ID] > 0 {
			slack = nearby
		}
		if info.Applied == 0 || info.Applied+slack < target {
			m.notices.log(hclog.Info, "catching up "+s.ID, "node is catching up before it gets a vote", "node", s.ID)
			continue
		}
		steady[s.ID] = p.steady[s.ID] + 1
		if steady[s.ID] < steadyRounds {
			continue
		}
		if err := m.audit("promote", s.ID, s.Address, m.store.Promote(ctx, s.ID)); err != nil {
			return fmt.Errorf("giving node %s a vote: %w", s.ID, err)
		}
		m.log.Info("node has caught up and is now a voter", "node", s.ID, "applied", info.Applied)
	}
	return nil
}
