package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore"
)

// caller sends requests to other nodes; *peer.Client implements it.
type caller interface {
	Call(ctx context.Context, id, addr string, method uint16, body []byte) ([]byte, error)
}

// poller asks members for their nodeInfo, and provides that of this node.
type poller struct {
	*env
	store nodeState
	peers caller
}

// nodeState is the part of the store that a nodeInfo describes.
type nodeState interface {
	health
	raftView
	Incarnation() string
	Removed() bool
	DB() *mvcc.DB
}

// ownInfo returns this node's description of itself for other nodes.
func (p *poller) ownInfo() nodeInfo {
	space := p.store.Disk().Space()
	i := nodeInfo{
		ID:            p.cfg.NodeID,
		Address:       p.cfg.RaftAddr,
		APIAddress:    p.cfg.APIAddr,
		Applied:       p.store.AppliedIndex(),
		Leader:        p.store.IsLeader(),
		Removed:       p.store.Removed(),
		LastContactMS: -1,
		Incarnation:   p.store.Incarnation(),
		Version:       p.cfg.Version,
		Format:        p.cfg.NewestFormat,
		Protection:    p.cfg.Protection,
		Demands:       p.cfg.demands(),
		Diverged:      p.store.Diverged() != nil,
		DiskFree:      space.Free,
		DiskWanted:    space.Wanted,
		Stale:         !p.store.KeptUpWithin(p.time.behindAfter),
		Stalled:       p.store.Stalled() != nil,
		DiskFull:      p.store.Disk().CheckFreeSpace() != nil,
		Clock:         p.cfg.Clock().UnixMilli(), //nolint:forbidigo // a date
	}
	history := p.store.DB().History().CachedReport()
	i.HistorySeconds = int64(history.Age().Seconds())
	i.HistoryQuietSeconds = int64(history.QuietAge().Seconds())
	i.HistoryShortened = history.Shortened
	i.HistoryFetching = history.Fetching
	i.CopyUnfinished = p.store.DB().History().CopyUnfinished()
	i.QuietOldest = history.QuietOldest
	if p.cfg.Backup != nil {
		i.Backup = p.cfg.Backup()
	}
	if !i.Removed && !i.Diverged { // a recovery must not choose such a node
		i.LastLogTerm, i.LastLogIndex = p.store.LastLog()
	}
	if i.Leader {
		i.LastContactMS = 0
	} else if _, _, ok := p.store.Leader(); ok {
		if d := p.store.LastContact(); d >= 0 {
			i.LastContactMS = d.Milliseconds()
		}
	}
	return i
}

// ask requests one node's info, for at most timing.ask.
func (p *poller) ask(ctx context.Context, s raftstore.Server) (nodeInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, p.time.ask)
	defer cancel()
	begin := time.Now()
	info, err := call[nodeInfo](ctx, p.peers, s.ID, s.Address, methodInfo, none{})
	if err != nil {
		return nodeInfo{}, fmt.Errorf("asking node %s: %w", s.ID, err)
	}
	// The node has read its clock at some time during the call. The middle is the best estimate.
	middle := p.cfg.Clock().Add(-time.Since(begin) / 2)
	info.offset = time.UnixMilli(info.Clock).Sub(middle)
	return info, nil
}

// askServers asks all servers in parallel. The result has nil for each server that does not
// respond. For this node it makes no request.
func (p *poller) askServers(ctx context.Context, servers []raftstore.Server) []*nodeInfo {
	out := make([]*nodeInfo, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		if s.ID == p.cfg.NodeID {
			own := p.ownInfo()
			out[i] = &own
			continue
		}
		wg.Go(func() {
			if info, err := p.ask(ctx, s); err == nil {
				out[i] = &info
			}
		})
	}
	wg.Wait()
	markBehind(out)
	return out
}

// askSome asks the servers for which pick returns true.
func (p *poller) askSome(
	ctx context.Context, servers []raftstore.Server, pick func(raftstore.Server) bool,
) map[string]nodeInfo {
	var picked []raftstore.Server
	for _, s := range servers {
		if pick(s) {
			picked = append(picked, s)
		}
	}
	out := map[string]nodeInfo{}
	for _, info := range p.askServers(ctx, picked) {
		if info != nil {
			out[info.ID] = *info
		}
	}
	return out
}
