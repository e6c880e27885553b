package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// Server is a member by raft's configuration.
type Server struct {
	ID, Address string
	Voter       bool
}

// membership reads and changes the members in Raft's configuration, and detects that this node was
// removed.
type membership struct {
	*node

	mu     sync.Mutex
	member bool // by the last configuration that was applied
}

// Bootstrap makes this node, which must be without state, an initial member of a new cluster
// with exactly these servers. One initial member is enough; others may be bootstrapped with
// the same arguments.
func (m *membership) Bootstrap(clusterID string, servers []Server) error {
	if err := m.usable(); err != nil {
		return err
	}
	if err := m.SetClusterID(clusterID); err != nil {
		return err
	}
	if err := m.raft.BootstrapCluster(Configuration(servers)).Error(); err != nil {
		return fmt.Errorf("bootstrapping cluster: %w", err)
	}
	return nil
}

// Servers are the members by the latest configuration, which may not be committed yet.
func (m *membership) Servers() ([]Server, error) {
	f := m.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, fmt.Errorf("reading configuration: %w", err)
	}
	return Members(f.Configuration()), nil
}

// AddNonvoter adds a member without a vote, or gives a member a new address: a
// voter stays one. Leader only; the change is committed on return.
func (m *membership) AddNonvoter(ctx context.Context, id, addr string) error {
	return m.change(ctx, "adding "+id, func(d time.Duration) raft.Future {
		return m.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, d)
	})
}

// Promote gives a member a vote. Leader only; committed on return.
func (m *membership) Promote(ctx context.Context, id string) error {
	servers, err := m.Servers()
	if err != nil {
		return err
	}
	for _, srv := range servers {
		if srv.ID != id {
			continue
		}
		if srv.Voter {
			return nil
		}
		return m.change(ctx, "promoting "+id, func(d time.Duration) raft.Future {
			return m.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(srv.Address), 0, d)
		})
	}
	return fmt.Errorf("promoting %s: %w", id, ErrNotMember)
}

// Demote removes a member's vote. Leader only; committed on return.
func (m *membership) Demote(ctx context.Context, id string) error {
	return m.change(ctx, "demoting "+id, func(d time.Duration) raft.Future {
		return m.raft.DemoteVoter(raft.ServerID(id), 0, d)
	})
}

// RemoveServer removes a member. Leader only; committed on return. A leader that
// removes itself steps down after that.
func (m *membership) RemoveServer(ctx context.Context, id string) error {
	return m.change(ctx, "removing "+id, func(d time.Duration) raft.Future {
		return m.raft.RemoveServer(raft.ServerID(id), 0, d)
	})
}

func (m *membership) change(ctx context.Context, what string, do func(time.Duration) raft.Future) error {
	if err := m.usable(); err != nil {
		return err
	}
	ctx, cancel := m.withDeadline(ctx)
	defer cancel()
	if m.raft.State() != raft.Leader {
		return ErrNotLeader
	}
	if err := outcome(await(ctx, do(enqueueTime(ctx)))); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// Configuration is Raft's configuration with these members.
func Configuration(members []Server) (conf raft.Configuration) {
	for _, m := range members {
		srv := raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Address)}
		if m.Voter {
			srv.Suffrage = raft.Voter
		}
		conf.Servers = append(conf.Servers, srv)
	}
	return conf
}

// Members are the members of a configuration of Raft.
func Members(conf raft.Configuration) []Server {
	var out []Server
	for _, srv := range conf.Servers {
		out = append(out, Server{ID: string(srv.ID), Address: string(srv.Address), Voter: srv.Suffrage == raft.Voter})
	}
	return out
}

// A node finds that it was removed in the log, if the entry reached it, else from the leader,
// which refuses nodes that are not members.

// begin sets whether this node is a member by the configuration that it starts from.
func (m *membership) begin(conf raft.Configuration) { m.member = m.listed(conf) }

func (m *membership) listed(conf raft.Configuration) bool {
	return slices.ContainsFunc(conf.Servers, func(srv raft.Server) bool { return string(srv.ID) == m.id.NodeID() })
}

// applied is called with each configuration that is applied. A node that has just joined sees old
// ones without itself: only leaving one is a removal.
func (m *membership) applied(conf raft.Configuration) {
	m.mu.Lock()
	was := m.member
	m.member = m.listed(conf)
	now := m.member
	m.mu.Unlock()
	switch {
	case now:
		m.mark(false)
	case was:
		m.mark(true)
	}
}

// refused is called when the leader says that this node is not a member. That is a removal if
// it was one by what it has applied. It may have applied nothing since its start, so being a voter
// in its latest configuration counts, too.
func (m *membership) refused() {
	m.mu.Lock()
	was := m.member
	m.mu.Unlock()
	if was || slices.Contains(m.voters(), raft.ServerID(m.id.NodeID())) {
		m.mark(true)
	}
}

func (m *membership) mark(removed bool) {
	if m.id.Removed() == removed {
		return
	}
	if err := m.id.SetRemoved(removed); err != nil {
		m.log.Error("recording whether this node is a member", "error", err)
		return
	}
	if removed {
		m.log.Warn("this node was removed from the cluster: it serves stale reads only")
	} else {
		m.log.Info("this node is a member of the cluster again")
	}
}

// watch asks the other members when there was no leader for long: they send nothing
// to a node they have removed.
func (m *membership) watch() {
	interval := 4 * max(m.cfg.Election, m.cfg.Heartbeat)
	m.every(interval, func() {
		if _, _, ok := m.Leader(); !ok && !m.id.Removed() {
			m.askOthers(interval)
		}
	})
}

func (m *membership) askOthers(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, srv := range m.servers() {
		if string(srv.ID) == m.id.NodeID() {
			continue
		}
		wg.Go(func() {
			_, err := m.client.Call(ctx, string(srv.Address), methodMember, nil)
			var remote *peer.Error
			if errors.As(err, &remote) && errors.Is(status.Decode(remote), ErrNotMember) {
				m.refused()
			}
		})
	}
	wg.Wait()
}
