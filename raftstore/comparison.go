package raftstore

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/status"
)

const (
	// comparePoll is how often a member exchanges digests with the leader.
	comparePoll = time.Second
	// The pause after a scan is comparePauseFactor times its duration, at least minComparePause.
	comparePauseFactor = 100
	minComparePause    = 15 * time.Second
	// compareTimeout bounds a scan, which pins the history since its index.
	compareTimeout = 15 * time.Minute
)

// digestReport is a member's newest digest.
type digestReport struct {
	Index  uint64 `json:"index"`
	Digest string `json:"digest"` // "" = none
	// Pause is the time from now in which the member should not scan again.
	Pause time.Duration `json:"pause"`
}

// digestRound has the digests of the members at one index, by node id.
type digestRound struct {
	Index   uint64            `json:"index"`
	Digests map[string]string `json:"digests"`
}

// majority returns the digest of more than half of the voters; "" = none.
func (r digestRound) majority(voters []raft.ServerID) string {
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
func (r digestRound) difference(digest string) string {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Digests)), func(id string) bool { return r.Digests[id] == digest })
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("the state at index %d differs from that of %s", r.Index, strings.Join(others, ", "))
}

// comparison compares this node's state with the other members'. The leader chooses the index of
// a round and collects the digests. Each member decides about itself. See DESIGN.md, "Divergence".
type comparison struct {
	*node
	leader *leadership

	// Only step uses these fields.
	own      digestReport
	pauseEnd time.Time
	agreed   uint64 // the newest index at which a majority had this node's digest

	succeeded  atomic.Int64           // when a majority last agreed, in seconds since 1970
	difference atomic.Pointer[string] // set while digests differ and none has a majority

	mu        sync.Mutex
	round     digestRound // followers have a copy, with which a new leader continues
	nextRound time.Time
}

// step exchanges digests with the leader, scans the state if the round needs a digest, and acts on
// the result. It is called every comparePoll.
func (c *comparison) step() {
	if c.usable() != nil {
		return
	}
	if c.leader.IsLeader() && len(c.servers()) == 1 {
		c.succeed()
		return
	}
	round, err := c.exchange()
	if err == nil && c.scanDue(round.Index) {
		c.scan(round.Index)
		round, err = c.exchange()
	}
	if err == nil && c.own.Index == round.Index && c.own.Digest != "" {
		c.decide(round)
	}
}

// mayScan is false while the tables are verified after a start, and while the disk is full: a
// scan keeps files that a compaction would remove.
func (c *comparison) mayScan() bool { return c.db.Unverified() == 0 && !c.disk.belowMinimum() }

// scanDue reports whether this node needs a digest at index and can compute it now. After a failed
// scan it waits for the end of the pause.
func (c *comparison) scanDue(index uint64) bool {
	if index == c.own.Index && (c.own.Digest != "" || time.Now().Before(c.pauseEnd)) {
		return false
	}
	return index > 0 && c.db.Floor() <= index && index <= c.db.Published() && c.mayScan()
}

// scan sets this node's digest at index. After an error it has none.
func (c *comparison) scan(index uint64) {
	ctx, cancel := context.WithTimeout(c.closing, compareTimeout)
	defer cancel()
	begun := time.Now()
	sum, _, err := c.db.Digest(ctx, index)
	c.own = digestReport{Index: index}
	c.pauseEnd = time.Now().Add(max(minComparePause, comparePauseFactor*time.Since(begun)))
	if err == nil {
		c.own.Digest = hex.EncodeToString(sum[:])
	} else if c.closing.Err() == nil {
		c.log.Warn("cannot compute the digest for the comparison with the other members", "index", index, "error", err)
	}
}

// decide acts on a round for which this node has a digest.
func (c *comparison) decide(round digestRound) {
	own := c.own.Digest
	switch difference := round.difference(own); round.majority(c.voters()) {
	case own:
		// The result stays valid while nothing is written.
		if round.Index != c.agreed || round.Index == c.db.Published() {
			c.agreed = round.Index
			c.succeed()
		}
	case "":
		if difference != "" && c.difference.Swap(&difference) == nil {
			c.log.Error("members have different data", "error", c.mismatch())
		}
	default:
		// A second scan rules out a faulty read, and a state that a snapshot has replaced since.
		c.scan(round.Index)
		if c.own.Digest == own {
			c.diverge(difference)
		}
	}
}

func (c *comparison) succeed() {
	c.difference.Store(nil)
	c.succeeded.Store(time.Now().Unix()) //nolint:forbidigo // a date, for the metric
}

func (c *comparison) mismatch() error {
	if difference := c.difference.Load(); difference != nil {
		return undecided(*difference)
	}
	return nil
}

// exchange reports this node's digest to the leader and returns the current round.
func (c *comparison) exchange() (digestRound, error) {
	c.own.Pause = max(0, time.Until(c.pauseEnd))
	if c.leader.IsLeader() {
		return c.collect(c.NodeID(), c.own, c.mayScan()), nil
	}
	var round digestRound
	id, addr, ok := c.Leader()
	if !ok || id == c.NodeID() {
		return round, ErrNoLeader
	}
	body, err := json.Marshal(c.own)
	if err != nil {
		return round, err
	}
	ctx, cancel := context.WithTimeout(c.closing, 2*c.cfg.Heartbeat)
	defer cancel()
	body, err = c.client.Call(ctx, id, addr, methodCompare, body)
	if err != nil {
		return round, err
	}
	if err := json.Unmarshal(body, &round); err != nil {
		return round, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round = digestRound{round.Index, maps.Clone(round.Digests)}
	return round, nil
}

// collect adds a member's report to the round, on the leader, and returns a copy of the round.
// With mayBegin a new round begins if there are new entries and the pauses of all members are over.
func (c *comparison) collect(id string, r digestReport, mayBegin bool) digestRound {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if end := now.Add(min(r.Pause, comparePauseFactor*compareTimeout)); end.After(c.nextRound) {
		c.nextRound = end
	}
	if index := c.db.Published(); mayBegin && index != c.round.Index && !now.Before(c.nextRound) {
		c.round = digestRound{index, map[string]string{}}
	}
	if r.Digest != "" && r.Index == c.round.Index && c.round.Digests != nil {
		c.round.Digests[id] = r.Digest
	}
	return digestRound{c.round.Index, maps.Clone(c.round.Digests)}
}

// handleCompare adds a member's digest to the leader's round, and returns the round.
func (s *Store) handleCompare(ctx context.Context, from string, body []byte) ([]byte, error) {
	if err := s.serves(ctx, from); err != nil {
		return nil, status.Encode(err)
	}
	var report digestReport
	if err := json.Unmarshal(body, &report); err != nil {
		return nil, fmt.Errorf("decoding the digest of node %s: %w", from, err)
	}
	return json.Marshal(s.comparison.collect(from, report, false))
}
