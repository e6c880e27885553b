package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/raftstore"
)

// Fault returns an error if this node must not serve requests even though Raft may work: it was
// removed, it has diverged, the cluster refuses its join, or its join addresses lead to another
// cluster.
func (m *Manager) Fault() error {
	if err := m.store.Diverged(); err != nil {
		return err
	}
	if m.store.Removed() {
		return m.removedError()
	}
	return m.faults.current()
}

// faults records and logs the problems of membership that only an operator can solve.
type faults struct {
	*env
	store  clusterState
	finder *finder

	mu sync.Mutex // guards the fields below
	// refusal is set if the cluster refuses this node's join until an operator acts.
	refusal error
	// wrongCluster is set if the join addresses lead to another cluster than this node's own.
	wrongCluster error
}

// current returns the problem that keeps this node from serving, or nil. A refusal ends when the
// node has state, because a later join has then succeeded.
func (f *faults) current() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refusal != nil && !f.store.HasState() {
		return f.refusal
	}
	return f.wrongCluster
}

func (f *faults) reportRefusal(err error) {
	f.mu.Lock()
	f.refusal = err
	f.mu.Unlock()
	f.notices.logEvery(f.time.alarm, hclog.Error, "refused", "this node cannot enter the cluster", "error", err)
}

func (f *faults) logForeign(s foundNode) {
	f.notices.logEvery(f.time.alarm, hclog.Error, "wrong cluster "+s.base, f.foreign(s).Error(), "address", s.base)
}

func (f *faults) foreign(s foundNode) error {
	own := f.store.ClusterID()
	return fmt.Errorf("this node has the state of cluster %s, but the join address %s leads to cluster %s: "+
		"check which cluster has your data; correct the join addresses, or stop the nodes of the unwanted cluster and "+
		"rename their data directories, which may have the only copy of its data: %w",
		own, s.base, s.status.ClusterID, raftstore.ErrWrongCluster)
}

// checkJoinAddresses compares the cluster at the join addresses with this node's own until it finds
// a member of its own there. One such member is enough, even if other addresses lead to another
// cluster. If they lead only to another cluster, the node refuses writes, because they would be
// lost when an operator clears its data directory to join that cluster.
func (f *faults) checkJoinAddresses(ctx context.Context) {
	for len(f.cfg.Join) > 0 && !f.store.Removed() {
		v := f.finder.discoverQuietly(ctx, f.cfg.Join)
		// A node that serves nothing, such as a first node without its disk, is no cluster to join.
		found := len(v.nodes)
		v.nodes = slices.DeleteFunc(v.nodes, func(s foundNode) bool {
			return s.status.State == "diverged" && s.status.ClusterID != f.store.ClusterID()
		})
		var wrong error
		for _, s := range v.nodes {
			if id := s.status.ClusterID; id != "" && id != f.store.ClusterID() {
				f.logForeign(s)
				wrong = f.foreign(s)
			}
		}
		foundOwn := slices.ContainsFunc(v.nodes, func(s foundNode) bool {
			return s.status.ClusterID == f.store.ClusterID()
		})
		if foundOwn {
			wrong = nil
		}
		if wrong != nil || len(v.unreachable) == 0 || foundOwn { // an address that does not respond proves nothing
			f.mu.Lock()
			f.wrongCluster = wrong
			f.mu.Unlock()
		}
		onlySelf := found == 0 && len(v.unreachable) == 0
		if foundOwn || onlySelf {
			return
		}
		if sleep.For(ctx, f.time.joinCheck) != nil {
			return
		}
	}
}
