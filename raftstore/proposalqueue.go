package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/raftstore/internal/future"
	"github.com/neogan74/konsul/raftstore/internal/transport"
	"github.com/neogan74/konsul/raftstore/timing"
)

var errQueueFull = fmt.Errorf("%w: the queue of proposals is full: try again later", ErrOverloaded)

// errWaitedTooLong is the error of a command that was not sent before ctx ended.
func errWaitedTooLong(ctx context.Context) error {
	return fmt.Errorf("%w: earlier writes have not finished in time: "+
		"reduce the load, or check the disks and the network: %w",
		ErrOverloaded, ctx.Err())
}

// proposal is the entry of a Proposal on its way through the leader's raft.
type proposal struct {
	data   []byte
	tenant fair.Tenant
	// step leaves proposalWaiting once: either the proposal queue takes the proposal, or its caller
	// abandons it and it never reaches raft.
	step   atomic.Int32
	future raft.ApplyFuture
	// interrupted is closed if the leader steps down before the proposal is done.
	interrupted <-chan struct{}
	// done is closed when err and result are set.
	done   chan struct{}
	err    error
	result *command.Result
	// For timingAt. sent is set before step is proposalTaken, and ended before done is closed.
	queued      time.Duration
	sent, ended timing.Reading
}

const (
	proposalWaiting int32 = iota
	proposalTaken
	proposalAbandoned
)

// timingAt returns the stages of p up to a moment.
func (p *proposal) timingAt(now timing.Reading) timing.Stages {
	if p.step.Load() != proposalTaken {
		return timing.Stages{timing.Queue: now.At - p.queued}
	}
	return timing.OfProposal(p.queued, p.sent, now)
}

// proposalQueue passes proposals to raft in batches, which backlog selects. While a batch is in
// flight, new proposals queue. They go as the next batch when it completes, or shortly after that
// if more are expected (coalescer). So many proposals share the costs of a batch: the sync of each
// log, the messages, the wake-ups, the engine's commit. A single client never waits.
//
// Between distant nodes, a batch does not wait for the end of those before it (mayFollowLocked).
//
// One goroutine waits for raft's futures, which cannot be selected on, and sends the next batch.
type proposalQueue struct {
	*node
	slots proposalSlots

	mu        sync.Mutex
	waiting   backlog
	coalescer coalescer
	window    transport.Window // counts the batches in flight
	inFlight  load             // of all these batches
	paused    bool             // nothing goes to raft, see pause
	lastIndex uint64           // the newest batch ends at this index, or after it if ownEntries come between
	// late calls sendLocked when no proposal and no completed batch would. It is set in three ways:
	//   - next: nothing is in flight, and coalescer expects more proposals. Of 10 clients that have
	//     just got their results, 7 may have written again. The timer ends the wait for the other 3.
	//   - mayFollowLocked: batches overlap, and window says that it is too early for the next one.
	//   - synced: the next batch waited only for the sync. The timer fires at once, and takes mu on
	//     its own goroutine.
	late *time.Timer
	// unsynced is set from the newest batch until this node's next sync ends. awaitsSync is set
	// while only that keeps the next batch from following.
	unsynced, awaitsSync atomic.Bool

	sent chan sentBatch // has capacity for the batches in flight
	// stopped is closed when the context stopping ends: raft has stopped, and completes no future.
	stopped chan struct{}
	// interrupted is closed and replaced by interrupt, which holds mu.
	interrupted chan struct{}
}

// sentBatch is a batch that raft has got.
type sentBatch struct {
	proposals []*proposal
	// applies is how many proposals are applied until the batch ends: its own, and those of the
	// batches that were in flight before it.
	applies int
}

// ownEntries is how many entries the store itself may have in flight beside a batch: ticks and
// a new leader's first entry.
const ownEntries = 4

func newProposalQueue(n *node) *proposalQueue {
	q := &proposalQueue{node: n, sent: make(chan sentBatch, transport.MaxWindow), interrupted: make(chan struct{})}
	// The batches in flight fit into raft's channel together with ownEntries.
	limit := max(n.cfg.MaxAppendEntries-ownEntries, 1)
	q.waiting = backlog{limit: limit, maxLimit: limit}
	q.slots.maxCount = int64(n.cfg.QueueDepth)
	q.slots.maxBytes = min(max(debug.SetMemoryLimit(-1)/inflightShare, minInflightBytes), maxInflightBytes)
	q.stopped = make(chan struct{})
	context.AfterFunc(n.stopping, func() { close(q.stopped) })
	q.late = time.AfterFunc(time.Hour, q.timedOut)
	q.late.Stop()
	return q
}

// reserve takes a slot for p. If there is none, it refuses waiting proposals of larger tenants. It
// returns false if the tenant of p has reached its share.
func (q *proposalQueue) reserve(p *proposal) bool {
	size := int64(len(p.data))
	reserved := q.slots.reserve(size)
	if reserved {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	// The slot is taken first, so that no other proposal gets what the victims release.
	q.slots.add(size)
	for q.slots.exceeded(size) {
		victim := q.waiting.takeVictim(p)
		if victim == nil {
			q.slots.release(size)
			return false
		}
		victim.err = errQueueFull
		q.respond(victim, q.work.Read())
	}
	return true
}

// put queues a proposal that was admitted. It does not block.
func (q *proposalQueue) put(p *proposal) {
	p.queued = q.work.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isSteppingDown() { // checked under mu, so that no proposal misses interrupt
		p.err = ErrNotLeader
		q.respond(p, q.work.Read())
		return
	}
	p.interrupted = q.interrupted
	q.waiting.add(p)
	if q.coalescer.enough(q.waiting.len()) {
		q.sendLocked(true)
	}
}

// wait returns a proposal's result, and adds its times to stages. If the wait ends before the
// proposal queue has taken the proposal, it never reaches raft.
func (q *proposalQueue) wait(ctx context.Context, p *proposal, stages *timing.Stages) (*command.Result, error) {
	var cause, refusal error
	select {
	case <-p.done:
		stages.Add(p.timingAt(p.ended))
		return p.result, p.err
	case <-ctx.Done():
		cause, refusal = ctx.Err(), cmp.Or(q.Stalled(), errWaitedTooLong(ctx))
	case <-p.interrupted:
		cause, refusal = raft.ErrLeadershipLost, ErrNotLeader
	}
	stages.Add(p.timingAt(q.work.Read()))
	abandoned := p.step.CompareAndSwap(proposalWaiting, proposalAbandoned)
	if abandoned {
		return nil, refusal
	}
	return nil, fmt.Errorf("%w: %w", ErrOutcomeUnknown, cause)
}

// interrupt ends the waits for all proposals, on a leader that steps down. Raft cannot end them
// while its disk hangs.
func (q *proposalQueue) interrupt() {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.interrupted)
	q.interrupted = make(chan struct{})
}

// sendLocked passes queued proposals to raft, up to a batch, unless they must wait for the batches
// in flight. inTime is false if the wait for more has timed out.
func (q *proposalQueue) sendLocked(inTime bool) {
	if q.paused {
		return
	}
	if q.window.InFlight() > 0 && !q.mayFollowLocked() {
		return
	}
	q.coalescer.sent(inTime)
	q.late.Stop()
	for q.waiting.len() > 0 {
		taken := q.waiting.takeBatch(q.inFlight)
		batch := taken[:0]
		last := q.raft.LastIndex()
		if q.window.InFlight() > 0 {
			last = max(last, q.lastIndex) // raft may not have appended the previous batch yet
		}
		clocks := q.work.Read()
		q.unsynced.Store(true)
		for _, p := range taken {
			p.sent = clocks
			if q.submit(p) {
				batch = append(batch, p)
			}
		}
		if len(batch) > 0 {
			q.window.Begin()
			q.inFlight.add(batch)
			q.lastIndex = last + uint64(len(batch))
			q.sent <- sentBatch{proposals: batch, applies: q.inFlight.proposals}
			return
		}
		q.unsynced.Store(false) // no append follows
	}
}

// mayFollowLocked reports whether the next batch may follow the batches in flight now. If
// it may not, sendLocked is called again when that can have changed: by next, by synced or by
// the timer.
func (q *proposalQueue) mayFollowLocked() bool {
	if q.window.Full() || q.waiting.len() == 0 || !q.waiting.mayFollow(q.inFlight) {
		return false
	}
	// Raft would wait for the sync, and commit nothing meanwhile. And if the disk hangs, proposals
	// can be refused only while they are in the queue. The flag is set first, so that synced sees
	// it.
	q.awaitsSync.Store(true)
	if q.unsynced.Load() {
		return false
	}
	q.awaitsSync.Store(false)
	pause := q.window.Pause()
	if pause > 0 {
		q.late.Reset(pause)
	}
	return pause == 0
}

// synced is called when an append to the log has ended. The caller may be raft's main goroutine,
// which must not wait for mu.
func (q *proposalQueue) synced() {
	q.unsynced.Store(false)
	awaited := q.awaitsSync.Swap(false)
	if awaited {
		q.late.Reset(0)
	}
}

// overlaps reports whether several batches may be in flight.
func (q *proposalQueue) overlaps() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.window.Overlaps()
}

// pause keeps proposals from raft until resume; they queue in order. The batches in flight
// continue; see appended.
func (q *proposalQueue) pause() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = true
}

// resume undoes pause.
func (q *proposalQueue) resume() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = false
	q.sendLocked(true)
}

// appended reports whether all batches in flight are in the log.
func (q *proposalQueue) appended() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.window.InFlight() == 0 || q.raft.LastIndex() >= q.lastIndex
}

// isPaused reports whether proposals are kept from raft.
func (q *proposalQueue) isPaused() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.paused
}

// submit passes one proposal to raft; it returns false if the proposal was abandoned or refused.
func (q *proposalQueue) submit(p *proposal) bool {
	taken := p.step.CompareAndSwap(proposalWaiting, proposalTaken)
	if !taken {
		q.slots.release(int64(len(p.data)))
		return false
	}
	p.future = notLeader{}
	if q.raft.State() == raft.Leader {
		p.future = q.raft.ApplyLog(raft.Log{Data: p.data}, 0)
	}
	if future.Refused(p.future) {
		q.end(p, p.sent)
		return false
	}
	return true
}

// notLeader is the future of a proposal on a deposed leader. Raft would refuse the proposal only
// after it has stored the new term and its vote, which takes two syncs.
type notLeader struct{}

func (notLeader) Error() error  { return raft.ErrNotLeader }
func (notLeader) Index() uint64 { return 0 }
func (notLeader) Response() any { return nil }

// end waits for raft's result of a proposal and passes it on.
func (q *proposalQueue) end(p *proposal, at timing.Reading) {
	p.result, p.err = q.resultOf(p.future)
	q.respond(p, at)
}

// respond passes the result or the error of a proposal to its caller.
func (q *proposalQueue) respond(p *proposal, at timing.Reading) {
	p.ended = at
	q.slots.release(int64(len(p.data)))
	close(p.done)
}

func (q *proposalQueue) run() {
	for {
		select {
		case batch := <-q.sent:
			// The last future nearly always ends last, so this wakes up once.
			last := batch.proposals[len(batch.proposals)-1]
			err := future.AwaitUntil(q.stopped, last.future)
			clocks := q.work.Read()
			q.next(batch, clocks, err == nil)
			for _, p := range batch.proposals {
				q.end(p, clocks)
			}
		case <-q.stopping.Done():
			return
		}
	}
}

// next is called when a batch has completed at the time ended.
func (q *proposalQueue) next(batch sentBatch, ended timing.Reading, succeeded bool) {
	sent := batch.proposals[0].sent
	took := ended.At - sent.At
	roundTrip := q.acks.MajorityRoundTrip(q.voters(), q.cfg.Heartbeat)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.window.End()
	q.inFlight.remove(batch.proposals)
	q.waiting.applied(batch.applies, ended.Applied-sent.Applied)
	if succeeded {
		q.window.Observe(took, roundTrip)
	}
	// If batches overlap, the clients that write again need not catch the very next one.
	if !q.window.Overlaps() && q.window.InFlight() == 0 {
		wait := q.coalescer.completed(len(batch.proposals), q.waiting.len(), took)
		if wait > 0 {
			q.late.Reset(wait)
			return
		}
	}
	q.sendLocked(true)
}

// timedOut is called when the timer late has ended a wait.
func (q *proposalQueue) timedOut() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sendLocked(false)
}

// resultOf waits for a proposal and returns its outcome.
func (q *proposalQueue) resultOf(f raft.ApplyFuture) (*command.Result, error) {
	err := future.AwaitUntil(q.stopped, f)
	if err != nil {
		return nil, outcome(err)
	}
	res, ok := f.Response().(*command.Result)
	if ok && res.Code == command.Result_RESTORING {
		return nil, fmt.Errorf("%w: a restore is being completed", ErrNotReady)
	}
	if !ok {
		return nil, fmt.Errorf("%w: the state machine returned %v", ErrOutcomeUnknown, f.Response())
	}
	return res, nil
}
