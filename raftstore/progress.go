package raftstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/status"
)

// A leader works if its commit index advances while entries wait. Heartbeats do not show that: they
// are small and need no disk, so they keep a leader in place that commits nothing. This file makes
// such a leader step down, unless no other node would do better. See raftstore/DESIGN.md, "A leader
// that commits nothing".

const (
	// syncsPerAppend is the most syncs that an append waits for, when it begins a new segment.
	syncsPerAppend = 5
	// longApply is how many times longer a leader may take while it applies entries. The engine can
	// wait seconds for a compaction, and that of the next leader would, too.
	longApply = 20
	// longRestore is how long a leader may take to complete a restore, besides the time to write
	// the whole state. The next leader would have to begin again.
	longRestore = 10 * time.Minute
	// maxDoublings bounds the growth of the limits after a node has stepped down.
	maxDoublings = 5
	// A doubled limit is reset when no commit has been overdue for forgetAfter times that limit.
	// For example, a limit of 3 s lasts a minute.
	forgetAfter = 20
)

// stallLimit is the time after which a commit or a write to the log is overdue.
func (n *node) stallLimit() time.Duration { return n.cfg.Heartbeat * 3 / 2 }

// Stalled returns ErrNotReady if this node does not store entries, whatever its role: its last
// append has failed, or a write to its log takes far longer than the previous ones.
func (n *node) Stalled() error {
	if n.appendFailed() {
		return fmt.Errorf("%w: it cannot append to its Raft log: use another node, and check this node's disk",
			ErrNotReady)
	}
	if took := n.logs.Writing(); took > n.stallLimit()+syncsPerAppend*n.latency.Shortest() {
		return fmt.Errorf("%w: a write to its Raft log has hung for %s: use another node, and check this node's disk",
			ErrNotReady, took.Round(100*time.Millisecond))
	}
	return nil
}

// progressWatch makes this node step down when it leads and commits nothing. Only check uses the
// fields that change.
type progressWatch struct {
	*node
	leader    *leadership
	candidacy *candidacy

	commit uint64    // the commit index at the last check
	since  time.Time // since when entries have waited at that index
	// stepDowns counts how often this node has stepped down recently. Each time doubles the limits,
	// so a cluster in which every leader is too slow settles on one.
	stepDowns int
	overdue   time.Time // when entries last waited longer than stallLimit
	stalled   bool      // whether Stalled returned an error at the last check
}

func (w *progressWatch) check() {
	w.logStall()
	term, commit := w.raft.CurrentTerm(), w.raft.CommitIndex()
	if time.Since(w.overdue) > forgetAfter*w.stallLimit()<<w.stepDowns {
		w.stepDowns = 0
	}
	if commit != w.commit || !w.leads(term) || !w.entriesWait() {
		w.commit = commit
		w.since = time.Now()
		return
	}
	if time.Since(w.since) >= w.stallLimit() {
		w.overdue = time.Now()
	}
	waited := time.Since(w.since) >> w.stepDowns
	if waited < w.stallLimit() {
		return
	}
	successor, found := w.findSuccessor(waited)
	if !found || w.isWorking(waited) {
		return
	}
	if w.raft.CommitIndex() != commit || !w.leads(term) || !w.entriesWait() {
		return // the stall has ended while the voters were asked
	}
	w.log.Error("this leader commits nothing and steps down: check its disk and its network",
		"for", time.Since(w.since).Round(time.Millisecond), "term", term)
	w.stepDowns = min(w.stepDowns+1, maxDoublings)
	w.candidacy.abstainFor.Store(int64(w.abstention()))
	w.candidacy.steppedDown.Set(time.Now())
	w.handTo(successor)
	w.leader.stepDown(term)
}

// handTo asks a voter to campaign, which would otherwise wait for the heartbeat timeout after this
// leader has stepped down. The request may fail for the same reason as the commits, so the wait
// for it is short.
func (w *progressWatch) handTo(voter raft.Server) {
	select {
	case err := <-w.leader.transfers.askToCampaign(voter):
		if err != nil {
			w.log.Warn("a voter did not take over the leadership", "node", voter.ID, "error", err)
		}
	case <-time.After(w.cfg.Heartbeat / 10):
	}
}

// abstention returns how long a leader that steps down now leaves the election to the others. It
// has waited longer if their disks are slow, and their election then takes longer, too. A disk that
// hangs needs no such time: the node cannot win before it responds, and may be needed then.
func (w *progressWatch) abstention() time.Duration {
	if w.logs.Writing() > 0 {
		return 0
	}
	return 3 * min(time.Since(w.since), w.maxElectionTimeout())
}

// logStall logs when this node stops storing entries, and when it continues.
func (w *progressWatch) logStall() {
	err := w.Stalled()
	if err != nil && !w.stalled {
		w.log.Error("this node stores no entries", "error", err)
	}
	if err == nil && w.stalled {
		w.log.Info("the disk responds again")
	}
	w.stalled = err != nil
}

// entriesWait reports whether this leader has entries to commit, in its log or on their way there.
func (w *progressWatch) entriesWait() bool {
	queue := w.leader.queue
	proposed := queue.slots.inUse() > 0 && !queue.isPaused()
	return proposed || w.logs.Writing() > 0 || w.raft.LastIndex() > w.raft.CommitIndex()
}

// isWorking reports whether this leader's own work explains the wait, on a disk that responds.
func (w *progressWatch) isWorking(waited time.Duration) bool {
	// This disk gets more time than the others, so that chance does not decide among equal ones.
	probeTimeout := w.probeTimeout(waited) * 3 / 2
	var limit time.Duration
	switch {
	case w.fsm.RestoreIndex() > w.commit:
		limit = longRestore + w.db.ScanTime()
		probeTimeout = w.cfg.StallTimeout // the restore itself slows the disk down
	case w.logs.Writing() > 0:
		limit = w.cfg.StallTimeout
	case w.work.Applying():
		limit = longApply * w.stallLimit()
	}
	return waited < limit && w.syncsWithin(w.stopping, probeTimeout)
}

// findSuccessor returns the voter with the longest log among those that could do better. It finds
// none unless they are a majority without this node, so never in a cluster of one or two voters.
func (w *progressWatch) findSuccessor(waited time.Duration) (successor raft.Server, found bool) {
	ctx, cancel := context.WithTimeout(w.stopping, w.probeTimeout(waited)+w.cfg.Heartbeat/2)
	defer cancel()
	var able []raft.Server
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, voter := range w.leader.otherVoters() {
		wg.Go(func() {
			if !w.askCanLead(ctx, voter, waited) {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			able = append(able, voter)
		})
	}
	wg.Wait()
	if len(able) <= len(w.voters())/2 {
		return raft.Server{}, false
	}
	stored := func(voter raft.Server) uint64 {
		if !w.respondsToHeartbeats(voter.ID) {
			return 0 // it is probably down
		}
		return w.acks.Stored(voter.ID, w.Term())
	}
	return slices.MaxFunc(able, func(a, b raft.Server) int { return cmp.Compare(stored(a), stored(b)) }), true
}

// askCanLead calls handleCanLead on a voter.
//
// A voter that does not respond counts as able, because this leader's network may be the cause. If
// it does not respond to heartbeats either, it is probably down, and an election would be useless.
// So it counts only after Config.StallTimeout.
func (w *progressWatch) askCanLead(ctx context.Context, voter raft.Server, waited time.Duration) bool {
	request := binary.BigEndian.AppendUint64(nil, uint64(waited))
	response, err := w.client.Call(ctx, string(voter.ID), string(voter.Address), methodCanLead, request)
	if err != nil {
		return w.respondsToHeartbeats(voter.ID) || waited > w.cfg.StallTimeout
	}
	return len(response) == 1 && response[0] == 1
}

// handleCanLead tells a leader whose entries wait whether this node could do better. That is so if
// this node has had nothing to do for a while, and its disk is fast enough.
func (w *progressWatch) handleCanLead(ctx context.Context, _ string, request []byte) ([]byte, error) {
	if !w.isUp() {
		return nil, status.Encode(ErrNotReady)
	}
	var waited time.Duration
	if _, err := binary.Decode(request, binary.BigEndian, &waited); err != nil {
		return nil, fmt.Errorf("decoding the leader's waiting time: %w", err)
	}
	idle := min(w.trans.Idle(), w.work.Idle()) > min(waited/2, w.stallLimit())
	able := idle && w.candidacy.mayCampaign(true) && w.syncsWithin(ctx, w.probeTimeout(waited))
	return binary.Append(nil, binary.BigEndian, able)
}

// probeTimeout returns the longest sync with which an append takes less time than waited.
func (w *progressWatch) probeTimeout(waited time.Duration) time.Duration {
	return min(waited/syncsPerAppend, w.cfg.StallTimeout)
}

// syncsWithin reports whether this node's disk completes a sync within timeout.
func (w *progressWatch) syncsWithin(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return w.logs.Probe(ctx) == nil
}
