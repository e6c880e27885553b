package contact

import (
	"slices"
	"testing"
	"time"

	"github.com/neogan74/konsul/raftstore"
)

// node is the leader n1 of a cluster with n2, whose last contact has a given age.
type node struct{ silent time.Duration }

func (n *node) NodeID() string { return "n1" }

func (n *node) Servers() []raftstore.Server {
	return []raftstore.Server{{ID: "n2"}, {ID: "n1"}}
}

func (n *node) PeerContact(id string) (time.Duration, bool) { return n.silent, id == "n2" }

// A leader that was paused finds all members silent once. No node becomes absent by that.
func TestOneSilentLookMakesNoNodeAbsent(t *testing.T) {
	both, one := []string{"n1", "n2"}, []string{"n1"}
	n := new(node)
	w := NewWatch(n, 30*time.Second)
	for i, step := range []struct {
		silent time.Duration
		want   []string
	}{{time.Minute, both}, {time.Second, both}, {time.Minute, both}, {time.Minute, one}, {time.Second, both}} {
		n.silent = step.silent
		all, present := w.Members()
		if !slices.Equal(all, both) || !slices.Equal(present, step.want) {
			t.Errorf("step %d: members %v, present %v, want %v", i, all, present, step.want)
		}
	}
}
