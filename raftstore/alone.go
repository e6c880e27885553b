package raftstore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/repository"
)

// A node without join addresses forms a cluster of its own on an empty disk, also if it is a member
// that has lost its disk. Only the calls of the other members tell the two cases apart. See
// cluster/DESIGN.md, "A first node that has lost its disk".

const (
	// callInterval is well below the time until a new node with the default timeouts elects itself
	// (electionDue), so that it is called before it serves.
	callInterval = 250 * time.Millisecond
	callTimeout  = time.Second
	// establishedAfter is the age of a cluster of one from which no call stops it. It allows for
	// members that start later, as after a power cut.
	establishedAfter = 5 * time.Minute
)

// callAbsent keeps introducing this node to the members that it has no contact with, unless it
// follows a leader. Raft's own calls are up to two election timeouts apart, and a non-voter makes
// none.
func (n *node) callAbsent() {
	if n.trans == nil {
		return
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	n.every(callInterval, func() {
		leader, _, ok := n.Leader()
		if (ok && leader != n.NodeID()) || n.usable() != nil {
			return
		}
		for _, srv := range n.servers() {
			if string(srv.ID) != n.NodeID() && !n.respondsToHeartbeats(srv.ID) {
				calls.Go(func() { n.introduce(string(srv.Address)) })
			}
		}
	})
}

// introduce sends only a handshake, which names this node's cluster.
func (n *node) introduce(addr string) {
	ctx, cancel := context.WithTimeout(n.closing, callTimeout)
	defer cancel()
	if conn, _, err := n.trans.Dialer.Dial(ctx, addr, peer.KindRPC); err == nil {
		_ = conn.Close()
	}
}

// calledByForeign handles the call of a node whose cluster has a member at this node's address. It
// takes a new cluster of one out of service. Any other cluster continues, because the address may
// just have been reused.
func (n *node) calledByForeign(nodeID, clusterID string) {
	if !n.isUp() || n.id.CalledBy() != "" || len(n.servers()) != 1 {
		return
	}
	caller := fmt.Sprintf("node %q of cluster %q", nodeID, clusterID)
	began, ok := n.id.BeganAlone()
	if ok && n.cfg.WallClock().Sub(began).Abs() < establishedAfter {
		if err := n.id.SetCalledBy(caller); err != nil {
			n.log.Error("cannot record the call of another cluster", "error", err)
		}
		n.stopIfDiverged()
		return
	}
	if since, ever := n.loggedForeign.Since(); !ever || since > time.Minute {
		n.loggedForeign.Set(time.Now())
		n.log.Warn("another cluster has a member at this node's Raft address: remove that member there, "+
			"or stop this node if it is that member and has lost its disk; see "+lostFirstDisk, "caller", caller)
	}
}

const lostFirstDisk = repository.URL + "docs/members.md#a-node-without-join-addresses"

// secondCluster returns ErrNotReady, with the remedy, if calledByForeign has stopped this node.
func (n *node) secondCluster() error {
	caller := n.id.CalledBy()
	if caller == "" {
		return nil
	}
	return fmt.Errorf("%w: it started with an empty data directory, but %s expects a member at its Raft address. "+
		"If this node has lost its disk: stop it, rename %[3]s, remove the old member with `konsul cluster leave`, "+
		"and start it with raft.join. If it is meant to be a separate cluster: stop it and run "+
		"`konsul cluster recover --data-dir %[4]s`. See %[5]s",
		ErrNotReady, caller, n.cfg.DataDir, wire.ShellQuote(n.cfg.DataDir), lostFirstDisk)
}
