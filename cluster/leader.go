package cluster

import (
	"context"
	"fmt"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore"
)

// leader executes the operations that only the Raft leader can: joins (admit.go), removals
// (leave.go), and transfers and snapshots (transfer.go). Every node has one; onLeader takes a
// request to the node that leads.
type leader struct {
	*env
	store   leaderStore
	members *memberTable
	poller  *poller
	peers   caller
	changes *changeLock
	// moved has the members that this node has found at a new address; see redirector.
	moved *peer.Redirects
	// bindsIDs is set if each node can use only the id of its certificate. Then a node joins only
	// after an operator has admitted it.
	bindsIDs bool
}

// leaderStore is the part of the store that a leader uses.
type leaderStore interface {
	raftView
	membership
	ClusterID() string
	Skipped() string
	TakeSnapshot(ctx context.Context) error
}

// changeLock serializes the changes of membership, because each one decides by the configuration
// that it has read. Two concurrent removals could each find a majority without its own member.
type changeLock struct {
	// held has a value while the lock is held. The holder may wait for timers, and a wait for a
	// sync.Mutex would stop the clock of a synctest bubble.
	held chan struct{}
	// changed wakes the reconciler after a join or a removal.
	changed chan struct{}
}

func newChangeLock() *changeLock {
	return &changeLock{held: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
}

func (c *changeLock) lock()   { c.held <- struct{}{} }
func (c *changeLock) unlock() { <-c.held }

// unlockAndWake unlocks c and wakes the reconciler.
func (c *changeLock) unlockAndWake() {
	c.unlock()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// confirmMembers returns nil if this node still leads and its configuration is committed. A former
// leader may have missed that a node was added, and the next leader may undo an uncommitted
// removal.
func (l *leader) confirmMembers(ctx context.Context) error {
	if !l.store.IsLeader() {
		return raftstore.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, l.time.forward)
	defer cancel()
	term := l.store.Term()
	_, last := l.store.LastLog()
	for l.store.IsLeader() && l.store.CommitIndex() < last {
		if err := sleep.For(ctx, l.time.reconcile); err != nil {
			return fmt.Errorf("%w: waiting for the commit of entry %d: %w", raftstore.ErrNotReady, last, err)
		}
	}
	if _, err := l.store.ReadIndex(ctx); err != nil {
		return fmt.Errorf("confirming leadership: %w", err)
	}
	if !l.store.IsLeader() || l.store.Term() != term { // the index is the next leader's
		return raftstore.ErrNotLeader
	}
	return nil
}
