package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/status"
	"github.com/neogan74/konsul/raftstore/restore"
	"github.com/neogan74/konsul/raftstore/timing"
)

// writer makes writes. It proposes them if this node leads, and otherwise forwards them.
type writer struct {
	*node
	leader    *leadership
	queue     *proposalQueue
	candidacy *candidacy
	guard     *diskGuard
	removal   *removal
	reader    *reader

	forwarding *fair.Pool // of maxForwardedBytes

	// responding counts the commands from followers that have no response yet.
	responding atomic.Int64
	// refusesForwarded is set for the last backup of this node; see RefuseForwardedWrites.
	refusesForwarded atomic.Bool
}

// Apply makes a write: it appends a command to the Raft log and returns the command's result. It
// works on any node, because a follower forwards the command to the leader. It waits at most
// Config.ElectionWait for a leader.
//
// Apply returns a result only after the entry is committed, which means that a majority of the
// voters has stored it, and the leader has applied it. The write is then acknowledged. So the
// leader's commit index is at or above every write that it has acknowledged, and linearizable reads
// rely on that. A follower may not have applied the entry yet, not even the one that forwarded it;
// View waits for that.
//
// A failed condition is a result, not an error. A command that exceeds the work limit of one entry
// takes several entries, and the result is their sum. If the keys of a deleted prefix cannot be
// counted in time, its result stays Uncounted and has a lower bound.
//
// An error tells the caller whether it may repeat the command:
//   - After command.ErrNoIdentity, *command.LimitError and *command.InvalidError, nothing was
//     proposed.
//   - After an error for which NotApplied holds, or one of CheckClient, the command was not applied
//     and never will be.
//   - After ErrOutcomeUnknown, the command may have been applied, or may still be.
//   - After mvcc.CompactedError, the command was applied earlier under the same idempotency key,
//     and the history no longer has the values of its result.
func (w *writer) Apply(ctx context.Context, p Proposal) (*command.Result, error) {
	m := p.Command
	t := command.TypeOf(m)
	if err := command.Validate(t, m); err != nil {
		return nil, err
	}
	format := w.Format()
	if err := cmp.Or(command.CheckFormat(t, m, format), command.CheckNameFormat(p.StatedName, format)); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	data, err := p.encode(t, w.cfg.RegistryQuota)
	if err != nil {
		return nil, err
	}
	ctx, cancel := w.withDeadline(ctx)
	defer cancel()
	res, err := w.applyAnywhere(ctx, &p, data)
	if err == nil && res.More {
		res, err = w.applyRest(ctx, &p, res)
	}
	w.metrics.proposed(err)
	if err == nil && res.WithoutValues {
		if err := w.readAgain(ctx, m, res); err != nil {
			return nil, err
		}
	}
	if txn, ok := m.(*command.Txn); ok && err == nil {
		w.countDeleted(ctx, txn, res)
	}
	return res, err
}

// countDeleted counts the keys that an applied transaction has deleted by prefix. The write has
// succeeded in any case, so counting takes at most half of the time that is left, and otherwise
// leaves a lower bound. ctx must have a deadline.
func (w *writer) countDeleted(ctx context.Context, txn *command.Txn, res *command.Result) {
	if !slices.ContainsFunc(res.Results, (*command.OpResult).GetUncounted) {
		return
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	err := w.fsm.CountDeleted(ctx, txn, res)
	if err != nil && ctx.Err() == nil {
		w.log.Warn("cannot count the keys of a deletion", "index", res.Index, "error", err)
	}
}

// maxPause bounds the pause between the entries of one command.
const maxPause = 100 * time.Millisecond

// applyRest repeats a command that has reached the limit of one entry until nothing is left, and
// returns the sum of the results. It pauses as long as an entry takes, so that other entries are
// applied in between. After an error the command is applied in part, and the caller must repeat it.
// Only the end of a session completes without that.
func (w *writer) applyRest(ctx context.Context, p *Proposal, first *command.Result) (*command.Result, error) {
	m := p.Command
	if all, ok := m.(*command.ServiceDelete); ok {
		// A retry under the same idempotency key must not remove instances that were registered
		// later.
		m = &command.ServiceDelete{Name: all.Name, Id: all.Id, UpTo: cmp.Or(all.UpTo, first.Index)}
	}
	// The first entry was authorized. Neither a change of its token nor a client that gives up must
	// leave the work half done.
	rest := Own("rest of a command", m)
	data, err := rest.encode(command.TypeOf(m), 0)
	if err != nil {
		return nil, err
	}
	p.CheckClient = nil
	total := proto.CloneOf(first)
	for pause := time.Duration(0); total.More; {
		w.db.History().GiveWay(ctx)
		if err := sleep.For(ctx, pause); err != nil {
			return nil, Unknown(fmt.Errorf("the command was applied in part: %w", err))
		}
		begin := time.Now()
		res, err := w.applyAnywhere(ctx, p, data)
		pause = min(time.Since(begin), maxPause)
		switch {
		case errors.Is(err, ErrOverloaded) && ctx.Err() == nil:
			pause = maxPause
			continue
		case err != nil:
			return nil, Unknown(fmt.Errorf("the command was applied in part: %w", err))
		}
		total.Index = max(total.Index, res.Index)
		total.Count = total.Count + res.Count
		total.More = res.More
	}
	return total, nil
}

// applyAnywhere gets data, an encoded entry of p, applied by whichever node leads. It retries
// during an election, but only after an attempt that was certainly not applied: after an unknown
// outcome, a retry could apply the command twice.
func (w *writer) applyAnywhere(ctx context.Context, p *Proposal, data []byte) (*command.Result, error) {
	deadline := time.Now().Add(w.cfg.ElectionWait)
	for attempt := 0; ; attempt++ {
		if err := w.usable(); err != nil {
			return nil, err
		}
		if err := w.guard.admit(data); err != nil {
			return nil, err
		}
		// The fault that has ended this node's leadership may also block forwarding. So its clients
		// are sent to other nodes for a moment, even if the next leader is known.
		if w.candidacy.steppedDownWithin(w.cfg.Heartbeat / 2) {
			return nil, errSteppedDown
		}
		changed := w.leader.LeaderChanges()
		res, err := w.tryApply(ctx, p, data)
		if err == nil || !mayRetry(err) || !time.Now().Before(deadline) {
			return res, err
		}
		if err := w.mayAwaitLeader(); err != nil {
			return nil, err
		}
		begin := time.Now()
		w.leader.pause(ctx, changed, attempt)
		p.Timing.Add(timing.Stages{timing.Election: time.Since(begin)})
		if ctx.Err() != nil {
			return nil, err
		}
	}
}

var errSteppedDown = fmt.Errorf("%w: it has stepped down because it committed nothing: use another node", ErrNotReady)

// mayAwaitLeader returns ErrNotReady if a write should go to another node instead of waiting here
// for an election: this node has just stepped down, or is stalled and cannot store the next
// leader's term.
func (w *writer) mayAwaitLeader() error {
	if w.candidacy.justSteppedDown() {
		return errSteppedDown
	}
	return w.Stalled()
}

// mayRetry reports whether another attempt may find a leader that accepts the command.
func mayRetry(err error) bool {
	return NotApplied(err) && !errors.Is(err, ErrOverloaded) && !errors.Is(err, ErrRemoved) &&
		!errors.Is(err, ErrNotMember) && !errors.Is(err, ErrWrongCluster)
}

// maxForwardedBytes bounds the large commands for which a follower awaits the leader's response.
// All its requests use one connection, so more large commands would delay its reads and small
// writes.
const maxForwardedBytes = 8 << 20

// tryApply makes one attempt. It proposes the entry if this node leads, and otherwise forwards it.
func (w *writer) tryApply(ctx context.Context, p *Proposal, data []byte) (*command.Result, error) {
	// The process can freeze right after the check. If it led before the check, it is then deposed
	// before any later write succeeds. Otherwise the leader enforces the deadline of ctx.
	leads := w.raft.State() == raft.Leader
	if p.CheckClient != nil {
		if err := p.CheckClient(); err != nil {
			return nil, err
		}
	}
	if leads {
		return w.propose(ctx, data, p.Tenant, p.Timing)
	}
	if len(data) > smallProposal {
		reservation := &fair.Reservation{Tenant: p.Tenant, Size: int64(len(data))}
		if err := w.forwarding.Wait(ctx, reservation); err != nil {
			return nil, errWaitedTooLong(ctx)
		}
		defer w.forwarding.Release(reservation)
	}
	id, addr, ok := w.Leader()
	if !ok || id == w.id.NodeID() {
		return nil, ErrNoLeader
	}
	return w.forward(ctx, id, addr, p, data)
}

// forward sends an entry to the leader, which proposes it (handleApply). It stops waiting for the
// response soon after another node has become the leader.
func (w *writer) forward(ctx context.Context, id, addr string, p *Proposal, data []byte) (*command.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := w.leader.afterChange(addr, cancel)
	defer stop()
	begin := time.Now()
	b, err := w.client.Call(peer.WithOrigin(ctx, p.Tenant, p.RequestID), id, addr, methodApply, data)
	stages, b := timing.CutResponse(b, time.Since(begin))
	p.Timing.Add(stages)
	if err != nil {
		return nil, w.remoteApply(addr, err)
	}
	res := new(command.Result)
	if err := proto.Unmarshal(b, res); err != nil {
		return nil, Unknown(fmt.Errorf("decoding the leader's response: %w", err))
	}
	return res, nil
}

// remoteApply converts the error of a forwarded command. The command was not applied only if the
// leader says so, or if the request was never sent. After any other failure, such as a broken
// connection, the leader may have proposed it.
func (w *writer) remoteApply(addr string, err error) error {
	var remote *peer.Error
	switch {
	case errors.As(err, &remote):
		err = status.Decode(remote)
		if errors.Is(err, ErrNotMember) {
			w.removal.refused()
		}
		return err
	case errors.Is(err, peer.ErrNotSent):
		return fmt.Errorf("%w: asking %s: %w", ErrNoLeader, addr, err)
	}
	return Unknown(fmt.Errorf("asking %s: %w", addr, err))
}

// propose queues an entry for Raft, on the leader, and waits until it is committed and applied.
// stages may be nil.
func (w *writer) propose(
	ctx context.Context, data []byte, tenant fair.Tenant, stages *timing.Stages,
) (*command.Result, error) {
	p := &proposal{data: data, tenant: tenant, done: make(chan struct{})}
	if err := w.admitProposal(p); err != nil {
		return nil, err
	}
	w.queue.put(p)
	return w.queue.wait(ctx, p, stages)
}

// admitProposal takes a slot of the proposal queue for p, on the leader.
func (w *writer) admitProposal(p *proposal) error {
	if err := w.guard.admit(p.data); err != nil {
		return err
	}
	if !w.isLeading() {
		return ErrNotLeader
	}
	if w.leader.lacksFormat() && !w.leader.IsLeader() { // the entry could precede the leader's first one
		return ErrNotLeader
	}
	if restore.Pending(w.fsm, w.raft) {
		return fmt.Errorf("%w: a restore is being completed", ErrNotReady)
	}
	reserved := w.queue.reserve(p)
	if !reserved {
		return errQueueFull
	}
	// Checked after admission: Shutdown first refuses new work and then waits for admitted
	// proposals, because raft drops its queue when it stops.
	if err := w.usable(); err != nil {
		w.queue.slots.release(int64(len(p.data)))
		return err
	}
	return nil
}

// enqueueTime bounds the wait for raft to accept an entry; 0 = no limit.
func enqueueTime(ctx context.Context) time.Duration {
	t, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return max(time.Until(t), time.Millisecond)
}
