package raftstore

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/mono"
)

// SlowRequest is the duration from which a request is logged with its Timing.
const SlowRequest = 500 * time.Millisecond

// Timing is the time that the reads and writes of one request took, by stage. The stages do not
// overlap. It is not safe for concurrent use.
type Timing [numStages]time.Duration

// The stages. The leader measures the first leaderStages, also for a forwarded write.
const (
	stageQueue       = iota // behind the batch in flight
	stageFsync              // the leader appends to its log
	stageReplication        // the rest of the time until a majority has the entry
	stageApply              // for a read: until this node has applied the read index
	stageForward            // a forwarded write, without the stages that the leader has reported
	stageElection           // a write waits for a leader
	stageReadIndex          // a read waits for a leader, and for its confirmation by a majority
	numStages

	leaderStages = stageForward
)

var stageNames = [numStages]string{"queue", "fsync", "replication", "apply", "forward", "election", "read_index"}

// add does nothing if t is nil.
func (t *Timing) add(more Timing) {
	if t == nil {
		return
	}
	for stage, d := range more {
		t[stage] += d
	}
}

func (t *Timing) total() (sum time.Duration) {
	for _, d := range t {
		sum += d
	}
	return sum
}

// Fields returns the fields of a log line about a request with the duration took: "took", the
// stages, and the rest as "other". It omits the parts that are shorter than a millisecond.
func (t *Timing) Fields(took time.Duration) []any {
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
	add("other", took-t.total())
	return fields
}

// timingTag begins the response to a forwarded write that has the leader's stages: 8 bytes of
// nanoseconds each, big endian. It is the header of field 2047 in protobuf, so the response remains
// a valid command.Result.
var timingTag = []byte{0xfa, 0x7f, 8 * leaderStages}

// responsePrefix returns the leader's stages for a response; nil if they are too short to matter.
func (t *Timing) responsePrefix() []byte {
	if t.total() < SlowRequest/10 {
		return nil
	}
	b := bytes.Clone(timingTag)
	for _, d := range t[:leaderStages] {
		b = binary.BigEndian.AppendUint64(b, uint64(d))
	}
	return b
}

// cutTiming splits the response to a forwarded write into its stages and its result. took is the
// duration of the whole call.
func cutTiming(response []byte, took time.Duration) (t Timing, result []byte) {
	if rest, ok := bytes.CutPrefix(response, timingTag); ok && len(rest) >= 8*leaderStages {
		for stage := range leaderStages {
			t[stage] = time.Duration(binary.BigEndian.Uint64(rest[8*stage:]))
		}
		response = rest[8*leaderStages:]
	}
	t[stageForward] = max(took-t.total(), 0)
	return t, response
}

// workClocks add up how long this node has appended to its log and applied entries. The difference
// of two readings gives the stages of a proposal. So no entry needs a record of its own, and a
// proposal that times out in the middle of a stage has its stages, too.
type workClocks struct {
	start             time.Time
	appended, applied atomic.Int64 // nanoseconds of completed work
	applying          mono.Instant // the start of the batch that is being applied
	lastApply         mono.Instant // the end of the last batch
}

// reading is the state of the workClocks at one moment, including the work in progress.
type reading struct{ at, appended, applied time.Duration }

func (n *node) readClocks() reading {
	c := &n.work
	r := reading{time.Since(c.start), time.Duration(c.appended.Load()), time.Duration(c.applied.Load())}
	if d, ok := n.logs.Appending.Since(); ok {
		r.appended += d
	}
	if d, ok := c.applying.Since(); ok {
		r.applied += d
	}
	return r
}

func (c *workClocks) beginApply() { c.applying.Set(time.Now()) }

func (c *workClocks) endApply() {
	d, _ := c.applying.Since()
	c.lastApply.Set(time.Now())
	c.applying.Clear()
	c.applied.Add(int64(d))
}

// idle returns for how long this node has applied no entries.
func (c *workClocks) idle() time.Duration {
	if _, applying := c.applying.Since(); applying {
		return 0
	}
	if since, ever := c.lastApply.Since(); ever {
		return since
	}
	return time.Since(c.start)
}

// timingAt returns the stages of p up to a moment. The leader syncs its log while it replicates,
// and that time counts as fsync.
func (p *proposal) timingAt(now reading) Timing {
	if p.step.Load() != proposalTaken {
		return Timing{stageQueue: now.at - p.queued}
	}
	inRaft := max(now.at-p.sent.at, 0)
	fsync := min(max(now.appended-p.sent.appended, 0), inRaft)
	apply := min(max(now.applied-p.sent.applied, 0), inRaft-fsync)
	return Timing{
		stageQueue:       p.sent.at - p.queued,
		stageFsync:       fsync,
		stageReplication: inRaft - fsync - apply,
		stageApply:       apply,
	}
}
