package raftstore

import (
	"cmp"
	"fmt"
)

// Diverged returns ErrDiverged, with the evidence and the repair command, if this node's data
// differs from that of a majority of the voters. The result stays the same after a restart.
func (n *node) Diverged() error {
	evidence := n.id.Diverged()
	if evidence == "" {
		return nil
	}
	return fmt.Errorf("%w: %s: stop it and run `konsul cluster reset --data-dir %s --http-addr OTHER-NODES`, "+
		`which keeps the old data; see "Diverged node" in docs/operations.md`, ErrDiverged, evidence, n.cfg.DataDir)
}

// diverge takes this node out of service and out of Raft. Its data may be the only copy of
// acknowledged writes, so it neither accepts nor sends entries and snapshots from now on.
func (n *node) diverge(evidence string) {
	if err := n.id.SetDiverged(evidence); err != nil {
		n.log.Error("cannot record the divergence; reset this node before it starts again", "error", err)
	}
	n.stopIfDiverged()
}

// stopIfDiverged ends the work that does not check Diverged: open watches and the messages of a
// leader, which then loses its lease.
func (n *node) stopIfDiverged() {
	if err := n.Diverged(); err != nil {
		n.trans.Mute()
		n.fsm.EndWatches(err)
		n.log.Error("this node serves no requests", "error", err)
	}
}

// mismatch returns an error if this node's data differs from another member's, and no majority
// decides between them.
func (s *Store) mismatch() error {
	if s.id.Diverged() != "" {
		return nil
	}
	return cmp.Or(s.logMatch.mismatch(), s.comparison.mismatch())
}

// Degraded returns an error while this node repairs its files, has a slow disk, or differs from
// another member without a majority for either.
func (s *Store) Degraded() error { return cmp.Or(s.mismatch(), s.repair.Degraded(), s.latency.err()) }

// undecided describes a difference between members for which there is no majority.
func undecided(evidence string) error {
	return fmt.Errorf(`%s, and no majority of the voters agrees: start all members; see "Diverged node" in docs/operations.md`, evidence)
}
