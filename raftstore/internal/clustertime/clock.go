// Package clustertime is the leader's part of cluster time, the clock by which records with a TTL
// expire. Clock stamps the entries of the log, and Ticker proposes entries when deadlines pass. See
// "Cluster time" in raftstore/internal/DESIGN.md.
package clustertime

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// State is the part of fsm.FSM that a Clock reads.
type State interface {
	RestoreIndex() uint64
	StateTime() int64
	Clock() (stamp int64, seen time.Time)
}

// Clock measures cluster time while this node leads: the last stamp in its log when its
// term began, plus the time on its monotonic clock since then. Wall clocks do not affect it.
//
// A clock is valid for one term only. A node that leads again must not continue its earlier clock:
// that has counted the time without a leader, in which cluster time stood still, so deadlines set
// since then would expire early.
//
// Time counts only while clients can renew their TTLs, and an applied entry of the term shows that
// they can. So the clock stands still until the first such entry, and stops maxStep after the last.
//
// Set the exported fields before the first call. The methods are safe for concurrent use.
type Clock struct {
	State State
	// GetLog reads an entry of the log, as raft.LogStore does.
	GetLog func(index uint64, entry *raft.Log) error
	// Published returns the newest index that readers on this node can see.
	Published func() uint64
	// Now reads the monotonic clock.
	Now func() time.Time
	// Wall reads the wall clock, whose time is recorded in entries and decides no expiry.
	Wall func() time.Time

	termClock atomic.Pointer[termClock]
}

// maxStep is the most time that counts between two applied entries. It exceeds tickEvery, so a
// working cluster loses no time while anything has a deadline.
const maxStep = 2 * tickEvery

// termClock is the clock of one term until the next entry is applied. It is immutable.
type termClock struct {
	term    uint64
	base    int64 // cluster time at since
	since   time.Time
	runsFor time.Duration // the clock stops this long after since
}

func (t *termClock) at(now time.Time) int64 {
	elapsed := max(now.Sub(t.since), 0)
	return t.base + int64(min(elapsed, t.runsFor))
}

// begin sets the clock for a term to base, where it stays until an entry is applied.
func (c *Clock) begin(term uint64, base int64) {
	c.termClock.Store(&termClock{term: term, base: base})
}

// Applied lets the clock run for maxStep from now, because this node has applied entry. It ignores
// an entry of another term, and one that has no effect because of a restore.
func (c *Clock) Applied(entry *raft.Log) {
	current := c.termClock.Load()
	if current == nil || current.term != entry.Term || entry.Index <= c.State.RestoreIndex() {
		return
	}
	now := c.Now()
	next := &termClock{term: current.term, base: current.at(now), since: now, runsFor: maxStep}
	c.termClock.CompareAndSwap(current, next) // a concurrent begin takes precedence
}

// followsRestore reports whether no entry between the last restore and index has an effect.
func (c *Clock) followsRestore(index uint64) bool {
	restored := c.State.RestoreIndex()
	return restored > 0 && index <= restored+1
}

// At returns cluster time, in nanoseconds. It returns false unless the clock is set for term.
func (c *Clock) At(term uint64) (int64, bool) {
	current := c.termClock.Load()
	if current == nil || current.term != term || term == 0 {
		return 0, false
	}
	return current.at(c.Now()), true
}

// Stamp sets the cluster time and the wall-clock time of the commands among entries, which raft on
// this leader is about to append.
//
// All of the following hold only here: the entries' term is known, and so whether the clock is
// valid for them (raft may carry a proposal from one term into the next); the entries are in order,
// so stamps grow along the log; and nothing later can delay an entry before it is in the log.
func (c *Clock) Stamp(entries []*raft.Log) error {
	now, err := c.termStart(entries[0])
	if err != nil {
		return err
	}
	var ext []byte
	for _, l := range entries {
		if l.Type != raft.LogCommand || len(l.Extensions) > 0 {
			continue
		}
		if ext == nil {
			ext = command.Stamp{Cluster: now, Wall: record.WallMicros(c.Wall())}.Encode()
		}
		l.Extensions = ext
	}
	return nil
}

// termStart returns cluster time for the entries that start with first. If they are the first of
// their term, it starts the clock at the stamp of the last command before them.
//
// The clock starts here, and not when this node detects that it leads, because Raft can append a
// command before that. The command would have no stamp, so its TTL would count from an old time.
func (c *Clock) termStart(first *raft.Log) (int64, error) {
	if c.followsRestore(first.Index) {
		// No deadline counts from a stamp after the COMMIT, so the clock may go back.
		c.begin(first.Term, c.State.StateTime())
	}
	if now, ok := c.At(first.Term); ok {
		return now, nil
	}
	base, err := c.lastStamp(first.Index - 1)
	if err != nil {
		return 0, fmt.Errorf("determining the cluster time: %w", err)
	}
	c.begin(first.Term, base)
	return base, nil
}

// lastStamp returns the stamp of the last command in the log up to last.
//
// It reads the log even if that command is applied: the state does not have the time of a plain
// write, so a node that has restarted since then would continue from an earlier time. It ignores
// the stamps before that command, which may be later than the time from which the newest deadlines
// count.
func (c *Clock) lastStamp(last uint64) (int64, error) {
	// The stamps between a COMMIT and the index of its restore do not count.
	for i := last; i > c.State.RestoreIndex(); i-- {
		var l raft.Log
		err := c.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) || (err != nil && i <= c.Published()) {
			break // the entry is in a snapshot or damaged, but it was applied
		}
		if err != nil {
			return 0, fmt.Errorf("entry %d: %w", i, err)
		}
		if l.Type != raft.LogCommand || len(l.Extensions) == 0 {
			continue
		}
		stamp, err := command.DecodeStamp(l.Extensions)
		if err != nil {
			return 0, fmt.Errorf("entry %d: %w", i, err)
		}
		return stamp.Cluster, nil
	}
	applied, _ := c.State.Clock()
	return applied, nil
}
