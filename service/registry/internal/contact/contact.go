// Package contact finds out which members of the cluster the leader does not reach.
package contact

import (
	"slices"
	"time"

	"github.com/neogan74/konsul/raftstore"
)

// minSilent is how many consecutive polls must find a member silent. A leader that was paused finds
// all others silent once.
const minSilent = 2

// Node is the part of the leader's node that is needed; *raftstore.Store implements it.
type Node interface {
	NodeID() string
	Servers() []raftstore.Server
	// PeerContact returns, on the leader, the time since the last contact with a peer.
	PeerContact(id string) (time.Duration, bool)
}

// Watch tracks the members during one term of leadership. It is not safe for concurrent use.
type Watch struct {
	node  Node
	after time.Duration
	began time.Time
	// silent counts for each member how often in a row it was silent.
	silent map[string]int
}

// NewWatch returns a Watch that reports a member as absent after it was silent for the given time.
func NewWatch(node Node, after time.Duration) *Watch {
	return &Watch{node: node, after: after, began: time.Now(), silent: map[string]int{}}
}

// Members returns the sorted ids of all members, and of the members that are not absent. A member
// that has never responded counts as silent since the Watch began.
func (w *Watch) Members() (all, present []string) {
	servers := w.node.Servers()
	present = make([]string, 0, len(servers))
	for _, s := range servers {
		all = append(all, s.ID)
		silence, contacted := w.node.PeerContact(s.ID)
		if !contacted {
			silence = time.Since(w.began)
		}
		if s.ID == w.node.NodeID() || silence < w.after {
			w.silent[s.ID] = 0
		} else {
			w.silent[s.ID]++
		}
		if w.silent[s.ID] < minSilent {
			present = append(present, s.ID)
		}
	}
	slices.Sort(all)
	slices.Sort(present)
	return all, present
}
