// Package divergence detects that a node's data differs from that of the majority, which Raft
// assumes to be impossible. LogMatch compares logs, and Comparison compares states. See
// "Divergence" in raftstore/internal/DESIGN.md.
package divergence

import (
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/repository"
)

// Node is the node whose data is checked.
type Node struct {
	// Usable returns why the node accepts no requests, or nil. A node that stops, was removed or
	// has diverged already decides nothing.
	Usable func() error
	// Diverge takes the node out of service for good. evidence is a text for the operator.
	Diverge func(evidence string)
	Logger  hclog.Logger
}

// undecided describes a difference between members for which there is no majority.
func undecided(evidence string) error {
	return fmt.Errorf("%s, and no majority of the voters agrees: start all members; see "+
		repository.URL+"docs/repair.md#diverged-node", evidence)
}
