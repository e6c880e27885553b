package divergence

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// StepInterval is how often a member exchanges digests with the leader.
	StepInterval = time.Second
	// The pause after a scan is comparePauseFactor times its duration, at least minComparePause.
	comparePauseFactor = 100
	minComparePause    = 15 * time.Second
	// compareTimeout plus Storage.ScanTime bounds a scan, which pins the versions since its index.
	compareTimeout = 15 * time.Minute
)

// Report is a member's newest digest.
type Report struct {
	Index  uint64 `json:"index"`
	Digest string `json:"digest"` // "" = none
	// Pause is the time from now in which the member should not scan again.
	Pause time.Duration `json:"pause"`
}

// Round has the digests of the members at one index, by node id.
type Round struct {
	Index   uint64            `json:"index"`
	Digests map[string]string `json:"digests"`
}

// majority returns the digest of more than half of the voters; "" = none.
func (r Round) majority(voters []raft.ServerID) string {
	votes := map[string]int{}
	for _, id := range voters {
		digest := r.Digests[string(id)]
		votes[digest]++
		if votes[digest] > len(voters)/2 {
			return digest
		}
	}
	return ""
}

// difference names the members that have another digest; "" = none.
func (r Round) difference(digest string) string {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Digests)), func(id string) bool {
		return r.Digests[id] == digest
	})
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("the state at index %d differs from that of %s", r.Index, strings.Join(others, ", "))
}

// Storage is the part of mvcc.DB that a Comparison reads.
type Storage interface {
	Digest(ctx context.Context, index uint64) (sum [32]byte, records uint64, err error)
	ScanTime() time.Duration
	Watermark() uint64
	Published() uint64
	Unverified() int64
}

// Comparison compares this node's state with the other members'. The leader chooses the index of
// a round and collects the digests. Each member decides about itself.
//
// Set the exported fields before the first call. One goroutine calls Step; the other methods are
// safe for concurrent use.
type Comparison struct {
	Node
	NodeID  string
	Storage Storage
	// IsLeader reports whether this node leads, Alone whether it is the only member, and DiskFull
	// whether its disk has too little free space for a scan.
	IsLeader, Alone, DiskFull func() bool
	// Voters returns the voters of the latest configuration.
	Voters func() []raft.ServerID
	// Send passes a report to Receive on the leader, and returns its result.
	Send func(Report) (Round, error)

	// Only Step uses these fields.
	own      Report
	pauseEnd time.Time
	agreed   uint64 // the newest index at which a majority had this node's digest
	outvoted uint64 // the newest index at which a majority had another one

	succeeded  atomic.Int64           // when a majority last agreed, in seconds since 1970
	difference atomic.Pointer[string] // set while digests differ and none has a majority

	mu        sync.Mutex
	round     Round // followers have a copy, with which a new leader continues
	nextRound time.Time
}

// Step exchanges digests with the leader, scans the state if the round needs a digest, and acts on
// the result. It is called every StepInterval.
func (c *Comparison) Step(ctx context.Context) {
	if c.Usable() != nil {
		return
	}
	if c.IsLeader() && c.Alone() {
		c.succeed()
		return
	}
	round, err := c.exchange()
	if err == nil && c.scanDue(round.Index) {
		c.scan(ctx, round.Index)
		round, err = c.exchange()
	}
	if err == nil && c.own.Index == round.Index && c.own.Digest != "" {
		c.decide(ctx, round)
	}
}

// mayScan is false while the tables are verified after a start, and while the disk is full: a
// scan keeps files that a compaction would remove.
func (c *Comparison) mayScan() bool { return c.Storage.Unverified() == 0 && !c.DiskFull() }

// scanDue reports whether this node needs a digest at index and can compute it now. After a failed
// scan it waits for the end of the pause.
func (c *Comparison) scanDue(index uint64) bool {
	if index == c.own.Index && (c.own.Digest != "" || time.Now().Before(c.pauseEnd)) {
		return false
	}
	inEngine := index > 0 && c.Storage.Watermark() <= index && index <= c.Storage.Published()
	return inEngine && c.mayScan()
}

// scan sets this node's digest at index. After an error it has none.
func (c *Comparison) scan(ctx context.Context, index uint64) {
	limited, cancel := context.WithTimeout(ctx, compareTimeout+c.Storage.ScanTime())
	defer cancel()
	begun := time.Now()
	sum, _, err := c.Storage.Digest(limited, index)
	c.own = Report{Index: index}
	c.pauseEnd = time.Now().Add(max(minComparePause, comparePauseFactor*time.Since(begun)))
	if err == nil {
		c.own.Digest = hex.EncodeToString(sum[:])
	} else if ctx.Err() == nil {
		c.Logger.Warn("cannot compute the digest for the comparison with the other members",
			"index", index, "error", err)
	}
}

// decide acts on a round for which this node has a digest.
func (c *Comparison) decide(ctx context.Context, round Round) {
	own := c.own.Digest
	difference := round.difference(own)
	switch round.majority(c.Voters()) {
	case own:
		// The result stays valid while nothing is written.
		if round.Index != c.agreed || round.Index == c.Storage.Published() {
			c.agreed = round.Index
			c.succeed()
		}
	case "":
		if difference == "" {
			return // too few voters have reported yet
		}
		previous := c.difference.Swap(&difference)
		if previous == nil {
			c.Logger.Error("members have different data", "error", c.Mismatch())
		}
	default:
		if c.confirm(ctx, round.Index) {
			c.Diverge(difference)
		}
	}
}

// confirm reports whether a second scan also differs from the majority. That rules out a faulty
// read, and a state that a snapshot has replaced since. A busy engine no longer has the state at
// index, so the scan of the next round is the second one.
func (c *Comparison) confirm(ctx context.Context, index uint64) bool {
	previous := c.outvoted
	c.outvoted = index
	if c.Storage.Watermark() > index {
		return c.agreed < previous && previous < index
	}
	own := c.own.Digest
	c.scan(ctx, index)
	return c.own.Digest == own
}

func (c *Comparison) succeed() {
	c.difference.Store(nil)
	c.succeeded.Store(time.Now().Unix()) //nolint:forbidigo // a date, for the metric
}

// LastSuccess returns when a majority last had this node's state, in seconds since 1970; 0 = not
// since the start.
func (c *Comparison) LastSuccess() int64 { return c.succeeded.Load() }

// Mismatch returns an error while the digests differ and none has a majority.
func (c *Comparison) Mismatch() error {
	if difference := c.difference.Load(); difference != nil {
		return undecided(*difference)
	}
	return nil
}

// exchange reports this node's digest to the leader and returns the current round.
func (c *Comparison) exchange() (Round, error) {
	c.own.Pause = max(0, time.Until(c.pauseEnd))
	if c.IsLeader() {
		return c.collect(c.NodeID, c.own, c.mayScan()), nil
	}
	round, err := c.Send(c.own)
	if err != nil {
		return round, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round = Round{round.Index, maps.Clone(round.Digests)}
	return round, nil
}

// Receive adds the report of another member to the round, on the leader, and returns a copy of the
// round.
func (c *Comparison) Receive(id string, r Report) Round { return c.collect(id, r, false) }

// collect adds a member's report to the round, on the leader, and returns a copy of the round.
// With mayBegin a new round begins if there are new entries and the pauses of all members are over.
func (c *Comparison) collect(id string, r Report, mayBegin bool) Round {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if end := now.Add(min(r.Pause, comparePauseFactor*compareTimeout)); end.After(c.nextRound) {
		c.nextRound = end
	}
	index := c.Storage.Published()
	roundDue := index != c.round.Index && !now.Before(c.nextRound)
	if mayBegin && roundDue {
		c.round = Round{index, map[string]string{}}
	}
	if r.Digest != "" && r.Index == c.round.Index && c.round.Digests != nil {
		c.round.Digests[id] = r.Digest
	}
	return Round{c.round.Index, maps.Clone(c.round.Digests)}
}
