// Package timing measures where a read or a write spends its time, for the log line about a slow
// request.
//
// This package is not meant for other modules: its API may change in any release.
package timing

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/mono"
)

// SlowRequest is the duration from which a request is logged with its Stages.
const SlowRequest = 500 * time.Millisecond

// Stages is the time that the reads and writes of one request took, by stage. The stages do not
// overlap. It is not safe for concurrent use.
type Stages [numStages]time.Duration

// The stages. The leader measures the first leaderStages, also for a forwarded write.
const (
	Queue       = iota // behind the batches in flight
	Fsync              // the leader appends to its log
	Replication        // the rest of the time until a majority has the entry
	Apply              // for a read: until this node has applied the read index
	Forward            // a forwarded write, without the stages that the leader has reported
	Election           // a write waits for a leader
	ReadIndex          // a read waits for a leader, and for its confirmation by a majority
	numStages

	leaderStages = Forward
)

var stageNames = [numStages]string{"queue", "fsync", "replication", "apply", "forward", "election", "read_index"}

// Add adds more to t. It does nothing if t is nil.
func (t *Stages) Add(more Stages) {
	if t == nil {
		return
	}
	for stage, d := range more {
		t[stage] += d
	}
}

// Total returns the sum of the stages.
func (t *Stages) Total() (sum time.Duration) {
	for _, d := range t {
		sum += d
	}
	return sum
}

// Fields returns the fields of a log line about a request with the duration took: "took", the
// stages, and the rest as "other". It omits the parts that are shorter than a millisecond.
func (t *Stages) Fields(took time.Duration) []any {
	var fields []any
	add := func(name string, d time.Duration) {
		if d >= time.Millisecond {
			fields = append(fields, name, d.Round(time.Millisecond).String())
		}
	}
	add("took", took)
	for stage, d := range t {
		add(stageNames[stage], d)
	}
	add("other", took-t.Total())
	return fields
}

// responseTag begins the response to a forwarded write that has the leader's stages: 8 bytes of
// nanoseconds each, big endian. It is the header of field 2047 in protobuf, so the response remains
// a valid command.Result.
var responseTag = []byte{0xfa, 0x7f, 8 * leaderStages}

// ResponsePrefix returns the leader's stages for a response; nil if they are too short to matter.
func (t *Stages) ResponsePrefix() []byte {
	if t.Total() < SlowRequest/10 {
		return nil
	}
	b := bytes.Clone(responseTag)
	for _, d := range t[:leaderStages] {
		b = binary.BigEndian.AppendUint64(b, uint64(d))
	}
	return b
}

// CutResponse splits the response to a forwarded write into its stages and its result. took is the
// duration of the whole call.
func CutResponse(response []byte, took time.Duration) (t Stages, result []byte) {
	if rest, ok := bytes.CutPrefix(response, responseTag); ok && len(rest) >= 8*leaderStages {
		for stage := range leaderStages {
			t[stage] = time.Duration(binary.BigEndian.Uint64(rest[8*stage:]))
		}
		response = rest[8*leaderStages:]
	}
	t[Forward] = max(took-t.Total(), 0)
	return t, response
}

// Clocks add up how long this node has appended to its log and applied entries. The difference
// of two readings gives the stages of a proposal. So no entry needs a record of its own, and a
// proposal that times out in the middle of a stage has its stages, too.
type Clocks struct {
	start             time.Time
	appended, applied atomic.Int64  // nanoseconds of completed work
	appending         *mono.Instant // the start of the append in progress
	applying          mono.Instant  // the start of the batch that is being applied
	lastApply         mono.Instant  // the end of the last batch
}

// Reading is the state of the Clocks at one moment, including the work in progress.
type Reading struct{ At, Appended, Applied time.Duration }

// NewClocks returns the clocks of a node. appending is the start of its append in progress.
func NewClocks(appending *mono.Instant) *Clocks {
	return &Clocks{start: time.Now(), appending: appending}
}

// Now returns the Reading.At of this moment.
func (c *Clocks) Now() time.Duration { return time.Since(c.start) }

// Read returns the state of the clocks.
func (c *Clocks) Read() Reading {
	r := Reading{c.Now(), time.Duration(c.appended.Load()), time.Duration(c.applied.Load())}
	if d, ok := c.appending.Since(); ok {
		r.Appended += d
	}
	if d, ok := c.applying.Since(); ok {
		r.Applied += d
	}
	return r
}

// Appended counts an append that has ended.
func (c *Clocks) Appended(took time.Duration) { c.appended.Add(int64(took)) }

// Applying reports whether a batch is being applied.
func (c *Clocks) Applying() bool {
	_, applying := c.applying.Since()
	return applying
}

// BeginApply is called before a batch is applied.
func (c *Clocks) BeginApply() { c.applying.Set(time.Now()) }

// EndApply is called after that.
func (c *Clocks) EndApply() {
	d, _ := c.applying.Since()
	c.lastApply.Set(time.Now())
	c.applying.Clear()
	c.applied.Add(int64(d))
}

// Idle returns for how long this node has applied no entries.
func (c *Clocks) Idle() time.Duration {
	if c.Applying() {
		return 0
	}
	if since, ever := c.lastApply.Since(); ever {
		return since
	}
	return time.Since(c.start)
}

// OfProposal returns the stages, up to now, of a proposal that was queued and then sent to Raft.
// The leader syncs its log while it replicates, and that time counts as fsync.
func OfProposal(queued time.Duration, sent, now Reading) Stages {
	inRaft := max(now.At-sent.At, 0)
	fsync := min(max(now.Appended-sent.Appended, 0), inRaft)
	apply := min(max(now.Applied-sent.Applied, 0), inRaft-fsync)
	return Stages{Queue: sent.At - queued, Fsync: fsync, Replication: inRaft - fsync - apply, Apply: apply}
}
