package raftstore

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/future"
	"github.com/neogan74/konsul/raftstore/restore"
)

// Server is a member in raft's configuration.
type Server struct {
	ID, Address string
	Voter       bool
}

// Bootstrap makes this node, which must be without state, an initial member of a new cluster
// with exactly these servers. One initial member is enough; others may be bootstrapped with
// the same arguments. All servers must read format, with which the first leader begins the log.
func (s *Store) Bootstrap(clusterID string, format uint32, servers []Server) error {
	if err := s.usable(); err != nil {
		return err
	}
	var alone time.Time
	if len(servers) == 1 {
		alone = s.cfg.WallClock()
	}
	if err := s.id.Form(clusterID, format, alone); err != nil {
		return err
	}
	if err := future.Await(s.stopping, s.raft.BootstrapCluster(Configuration(servers))); err != nil {
		return fmt.Errorf("bootstrapping cluster: %w", err)
	}
	return nil
}

// Servers are the members by the latest configuration, which may not be committed yet.
func (s *Store) Servers() []Server { return Members(s.raft.GetConfiguration().Configuration()) }

// AddNonvoter adds a member without a vote, or gives a member a new address: a
// voter stays one. Leader only; the change is committed on return.
func (s *Store) AddNonvoter(ctx context.Context, id, addr string) error {
	if s.trans != nil {
		defer s.trans.Moving(raft.ServerID(id), raft.ServerAddress(addr))()
	}
	return s.changeMembers(ctx, "adding "+id, func(d time.Duration) raft.Future {
		return s.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, d)
	})
}

// Promote gives a member a vote. Leader only; committed on return.
func (s *Store) Promote(ctx context.Context, id string) error {
	for _, srv := range s.Servers() {
		if srv.ID != id {
			continue
		}
		if srv.Voter {
			return nil
		}
		return s.changeMembers(ctx, "promoting "+id, func(d time.Duration) raft.Future {
			return s.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(srv.Address), 0, d)
		})
	}
	return fmt.Errorf("promoting %s: %w", id, ErrNotMember)
}

// Demote removes a member's vote. Leader only; committed on return.
func (s *Store) Demote(ctx context.Context, id string) error {
	return s.changeMembers(ctx, "demoting "+id, func(d time.Duration) raft.Future {
		return s.raft.DemoteVoter(raft.ServerID(id), 0, d)
	})
}

// RemoveServer removes a member. Leader only; committed on return. A leader that
// removes itself steps down after that.
func (s *Store) RemoveServer(ctx context.Context, id string) error {
	return s.changeMembers(ctx, "removing "+id, func(d time.Duration) raft.Future {
		return s.raft.RemoveServer(raft.ServerID(id), 0, d)
	})
}

func (s *Store) changeMembers(ctx context.Context, what string, do func(time.Duration) raft.Future) error {
	if err := s.usable(); err != nil {
		return err
	}
	ctx, cancel := s.withDeadline(ctx)
	defer cancel()
	if !s.isLeading() {
		return ErrNotLeader
	}
	if restore.Pending(s.fsm, s.raft) { // raft does not fast-forward while a change is not committed
		return fmt.Errorf("%s: %w: a restore is being completed", what, ErrNotReady)
	}
	if err := outcome(future.Await(ctx, do(enqueueTime(ctx)))); err != nil {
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
