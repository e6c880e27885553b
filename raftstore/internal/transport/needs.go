package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// needsFor is how long the log is retained for a follower that makes no progress. It is longer than
// the exchange of one part on the slowest link, and than a restart.
const needsFor = time.Minute

// needs records the oldest entry of the leader's log that each lagging follower needs. A
// follower that is up to date has no record, so the log is not retained for it when it stops.
type needs struct {
	mu        sync.Mutex
	followers map[raft.ServerID]need
}

type need struct {
	// index is the last entry that the follower has, or will have after its snapshot.
	index uint64
	// snapshot is set until the follower has responded to its snapshot.
	snapshot bool
	// progress is when the follower last made progress.
	progress time.Time
}

func newNeeds() *needs { return &needs{followers: map[raft.ServerID]need{}} }

// sending records that a follower receives the snapshot at index.
func (n *needs) sending(id raft.ServerID, index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.followers[id] = need{index: index, snapshot: true, progress: time.Now()}
}

// responded records the response to a heartbeat. While a follower installs a snapshot, that is the
// only sign of its progress.
func (n *needs) responded(id raft.ServerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if f := n.followers[id]; f.snapshot {
		f.progress = time.Now()
		n.followers[id] = f
	}
}

// stored records that a follower has the log up to index. It begins to catch up if it still lacks
// entries up to commit, which were committed before the message was sent. It has caught up when it
// has last, the end of the leader's log.
func (n *needs) stored(id raft.ServerID, index, commit, last uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, catchingUp := n.followers[id]
	switch {
	case index >= last:
		delete(n.followers, id)
	case catchingUp || index < commit:
		n.followers[id] = need{index: index, progress: time.Now()}
	}
}

// forget removes the record of a follower.
func (n *needs) forget(id raft.ServerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.followers, id)
}

// Needs returns the followers that catch up and make progress, each with the oldest entry that it
// needs.
func (t *Transport) Needs() map[raft.ServerID]uint64 {
	n := t.needs
	n.mu.Lock()
	defer n.mu.Unlock()
	indexes := map[raft.ServerID]uint64{}
	for id, f := range n.followers {
		if time.Since(f.progress) > needsFor {
			delete(n.followers, id)
			continue
		}
		indexes[id] = f.index
	}
	return indexes
}
