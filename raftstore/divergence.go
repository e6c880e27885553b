package raftstore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/raftstore/internal/divergence"
	"github.com/neogan74/konsul/raftstore/internal/readindex"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// Diverged returns ErrDiverged, with the evidence and the repair command, if this node's data
// differs from that of a majority of the voters. A node that may have formed a second cluster is
// out of service in the same way; see secondCluster. The result stays the same after a restart.
func (n *node) Diverged() error {
	evidence := n.id.Diverged()
	if evidence == "" {
		return n.secondCluster()
	}
	return fmt.Errorf("%w: %s: stop it and run `konsul cluster reset --data-dir %s --http-addr OTHER-NODES`, "+
		"which keeps the old data; see "+repository.URL+"docs/repair.md#diverged-node",
		ErrDiverged, evidence, wire.ShellQuote(n.cfg.DataDir))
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
		n.trans.Mute(math.MaxUint64)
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
	return cmp.Or(s.logMatch.Mismatch(), s.comparison.Mismatch())
}

// Degraded returns an error while this node repairs its files, cannot write snapshots, has a slow
// disk, or differs from another member without a majority for either.
func (s *Store) Degraded() error {
	return cmp.Or(s.mismatch(), s.repair.Degraded(), s.snapshotGate.Degraded(), s.latency.Err())
}

// newDivergenceChecks connects both checks with a node whose files are open.
func newDivergenceChecks(n *node, isLeader func() bool) (*divergence.LogMatch, *divergence.Comparison) {
	checked := divergence.Node{Usable: n.usable, Diverge: n.diverge, Logger: n.log}
	logs := divergence.NewLogMatch(divergence.LogOptions{
		Node:            checked,
		State:           n.fsm,
		Snapshots:       n.snaps,
		Fingerprint:     n.logs.Fingerprint,
		ConfirmedTerm:   n.confirmedTerm,
		ElectionTimeout: n.cfg.Election,
	}, n.db.MaxVersion())
	states := &divergence.Comparison{
		Node:     checked,
		NodeID:   n.NodeID(),
		Storage:  n.db,
		IsLeader: isLeader,
		Alone:    func() bool { return len(n.servers()) == 1 },
		DiskFull: n.needsReplacedTablesFreed,
		Voters:   n.voters,
		Send:     n.sendDigest,
	}
	return logs, states
}

// admitMessage returns an error for a message of another node that Raft must not get.
func (s *Store) admitMessage(from raft.ServerID, cmd any) error {
	if err := cmp.Or(s.Diverged(), s.shortLog.admit(cmd)); err != nil {
		return err
	}
	return s.logMatch.Admit(from, cmd)
}

// confirmedTerm asks a leader for a read index, and returns the term in which it leads. The request
// is empty, so that other nodes must confirm the leader whose log this node doubts.
func (n *node) confirmedTerm(id, addr string) (uint64, error) {
	ctx, cancel := context.WithTimeout(n.closing, n.cfg.Heartbeat)
	defer cancel()
	b, err := n.client.Call(ctx, id, addr, methodReadIndex, nil)
	if err != nil {
		return 0, err
	}
	response, err := readindex.Decode(b)
	return response.Term, err
}

// sendDigest reports this node's digest to the leader, and returns the current round.
func (n *node) sendDigest(report divergence.Report) (divergence.Round, error) {
	var round divergence.Round
	id, addr, ok := n.Leader()
	if !ok || id == n.NodeID() {
		return round, ErrNoLeader
	}
	body, err := json.Marshal(report)
	if err != nil {
		return round, err
	}
	ctx, cancel := context.WithTimeout(n.closing, n.cfg.Heartbeat)
	defer cancel()
	body, err = n.client.Call(ctx, id, addr, methodCompare, body)
	if err != nil {
		return round, err
	}
	if err := json.Unmarshal(body, &round); err != nil {
		return round, err
	}
	return round, nil
}

// handleCompare adds a member's digest to the leader's round, and returns the round.
func (s *Store) handleCompare(ctx context.Context, from string, body []byte) ([]byte, error) {
	if err := s.serves(ctx, from); err != nil {
		return nil, status.Encode(err)
	}
	var report divergence.Report
	if err := json.Unmarshal(body, &report); err != nil {
		return nil, fmt.Errorf("decoding the digest of node %s: %w", from, err)
	}
	return json.Marshal(s.comparison.Receive(from, report))
}

// needsReplacedTablesFreed reports whether a scan of the state should not begin, because it would
// keep the tables that a compaction replaces. A compaction that has just brought the disk above the
// minimum still depends on their space.
func (n *node) needsReplacedTablesFreed() bool {
	return n.disk.BelowMinimum() || (n.db.Maintaining() && !n.disk.IsAmple(0))
}
