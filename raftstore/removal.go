package raftstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// removal detects that this node was removed from the cluster. The node learns it from the log, if
// the entry reached it, or else from the leader, which refuses nodes that are not members.
type removal struct {
	*node

	mu     sync.Mutex
	member bool // by the last configuration that was applied
}

// begin sets whether this node is a member by the configuration that it starts from.
func (r *removal) begin(conf raft.Configuration) { r.member = r.listed(conf) }

func (r *removal) listed(conf raft.Configuration) bool {
	return slices.ContainsFunc(conf.Servers, func(srv raft.Server) bool { return string(srv.ID) == r.id.NodeID() })
}

// applied is called with each configuration that is applied. A node that has just joined sees old
// ones without itself: only leaving one is a removal.
func (r *removal) applied(conf raft.Configuration) {
	r.mu.Lock()
	was := r.member
	r.member = r.listed(conf)
	now := r.member
	r.mu.Unlock()
	switch {
	case now:
		r.mark(false)
	case was:
		r.mark(true)
	}
}

// refused is called when the leader says that this node is not a member. That is a removal if
// it was one by what it has applied. It may have applied nothing since its start, so being a voter
// in its latest configuration counts, too.
func (r *removal) refused() {
	r.mu.Lock()
	was := r.member
	r.mu.Unlock()
	if was || slices.Contains(r.voters(), raft.ServerID(r.id.NodeID())) {
		r.mark(true)
	}
}

func (r *removal) mark(removed bool) {
	if r.id.Removed() == removed {
		return
	}
	if err := r.id.SetRemoved(removed); err != nil {
		r.log.Error("recording whether this node is a member", "error", err)
		return
	}
	if removed {
		r.log.Warn("this node was removed from the cluster: it serves stale reads only")
	} else {
		r.log.Info("this node is a member of the cluster again")
	}
}

// watch asks the other members when there was no leader for long: they send nothing
// to a node they have removed.
func (r *removal) watch() {
	interval := 4 * max(r.cfg.Election, r.cfg.Heartbeat)
	r.every(interval, func() {
		if _, _, ok := r.Leader(); !ok && !r.id.Removed() {
			r.askOthers(interval)
		}
	})
}

func (r *removal) askOthers(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, srv := range r.servers() {
		if string(srv.ID) == r.id.NodeID() {
			continue
		}
		wg.Go(func() {
			_, err := r.client.Call(ctx, string(srv.Address), methodMember, nil)
			var remote *peer.Error
			if errors.As(err, &remote) && errors.Is(status.Decode(remote), ErrNotMember) {
				r.refused()
			}
		})
	}
	wg.Wait()
}
