package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
)

// transferPoll is the interval at which a transfer checks its conditions.
const transferPoll = 2 * time.Millisecond

// Transfer hands leadership to a voter, or, if id is "", to the voter that is the first to
// store a new entry. Leader only. It returns nil when this node no longer leads. After an
// error this node stays leader, unless ctx ended while the other one campaigned.
//
// Once the voter has stored a new entry, writes wait for the commit of those in progress and at
// most three times electionTime. Other transfers wait for the end of this one.
func (l *leadership) Transfer(ctx context.Context, id string) error {
	if err := l.usable(); err != nil {
		return err
	}
	if !l.isLeading() {
		return ErrNotLeader
	}
	ctx, cancel := l.withDeadline(ctx)
	defer cancel()
	targets := l.otherVoters()
	if id != "" {
		targets = slices.DeleteFunc(targets, func(srv raft.Server) bool { return string(srv.ID) != id })
	}
	if len(targets) == 0 {
		return fmt.Errorf("%w: there is no such other voter", ErrNotMember)
	}
	if err := l.transfers.transfer(ctx, targets); err != nil {
		return fmt.Errorf("transferring leadership: %w: %w", ErrNotReady, err)
	}
	return nil
}

// otherVoters are the voting members except this node, by the latest configuration.
func (l *leadership) otherVoters() []raft.Server {
	return slices.DeleteFunc(slices.Clone(l.servers()), func(srv raft.Server) bool {
		return srv.Suffrage != raft.Voter || string(srv.ID) == l.id.NodeID()
	})
}

// handOver transfers leadership to another voter, if this node leads and there is one.
func (l *leadership) handOver(ctx context.Context) {
	if !l.isLeading() {
		return
	}
	targets := l.otherVoters()
	if len(targets) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.cfg.StallTimeout+4*l.electionTime())
	defer cancel()
	if err := l.transfers.transfer(ctx, targets); err != nil {
		l.log.Warn("handing over leadership failed", "error", err)
	}
}

// transferrer hands leadership to another voter, one transfer at a time.
type transferrer struct {
	raft  transferLog
	queue pausableQueue
	// leads reports whether this node leads in a term.
	leads func(term uint64) bool
	// stored returns the newest entry that a member has acknowledged in a term.
	stored func(id raft.ServerID, term uint64) uint64
	// timeoutNow asks a voter to campaign at once.
	timeoutNow func(raft.Server) error

	// electionTime bounds each step. It is longer on a slow disk.
	electionTime   func() time.Duration
	requestTimeout time.Duration
	log            hclog.Logger

	running chan struct{} // has a token during a transfer
}

// transferLog is the part of raft.Raft that a transfer uses.
type transferLog interface {
	CurrentTerm() uint64
	LastIndex() uint64
	CommitIndex() uint64
	Apply(cmd []byte, timeout time.Duration) raft.ApplyFuture
}

// pausableQueue is the part of proposalQueue that a transfer uses.
type pausableQueue interface {
	pause()
	resume()
	appended() bool
}

// newTransferrer is called when Raft runs.
func newTransferrer(n *node, queue pausableQueue) *transferrer {
	return &transferrer{
		raft:  n.raft,
		queue: queue,
		// A node in memory cannot reach another voter, so it has no leadership to transfer.
		leads:  func(term uint64) bool { return n.trans != nil && n.leads(term) },
		stored: n.acks.Stored,
		timeoutNow: func(to raft.Server) error {
			request := &raft.TimeoutNowRequest{RPCHeader: n.trans.Header()}
			return n.trans.TimeoutNow(to.ID, to.Address, request, &raft.TimeoutNowResponse{})
		},
		electionTime:   n.electionTime,
		requestTimeout: n.cfg.RequestTimeout,
		log:            n.log,
		running:        make(chan struct{}, 1),
	}
}

// transfer hands leadership to the first of targets that takes it.
//
// It does not use raft's own transfer, which waits without a limit for the replication to its
// target. The target may be receiving a snapshot, or appending to a disk that hangs. The
// leader refuses every write meanwhile, and if it is deposed before that ends, also in all
// later terms (hashicorp/raft issue 696). Here raft's state does not change.
func (t *transferrer) transfer(ctx context.Context, targets []raft.Server) error {
	select {
	case t.running <- struct{}{}:
		defer func() { <-t.running }()
	case <-ctx.Done():
		return fmt.Errorf("another transfer has not ended: %w", ctx.Err())
	}
	term := t.raft.CurrentTerm()
	if !t.leads(term) {
		return raft.ErrNotLeader
	}
	fresh := t.freshEntry()
	var err error
	for len(targets) > 0 {
		i := t.awaitStored(ctx, term, targets, fresh)
		if !t.leads(term) {
			return nil
		}
		if i < 0 {
			return errors.Join(err,
				fmt.Errorf("voter %s does not acknowledge new entries: it is down, its disk hangs or it is catching up",
					targets[0].ID))
		}
		err = t.transferTo(ctx, term, targets[i])
		if err == nil {
			return nil
		}
		t.log.Warn("a voter did not take over the leadership", "node", targets[i].ID, "error", err)
		targets = slices.Delete(targets, i, i+1)
	}
	return err
}

// freshEntry returns the index of an entry that is not committed yet. If there is none, it proposes
// one that changes nothing. Heartbeats cannot test a voter: a node whose disk hangs still responds
// to them.
func (t *transferrer) freshEntry() uint64 {
	last := t.raft.LastIndex()
	if last > t.raft.CommitIndex() {
		return last
	}
	t.raft.Apply(command.Empty(), t.electionTime()) // after a failure no voter stores the entry
	return last + 1
}

// awaitStored returns which of targets is the first to have the entry at index on its disk; -1
// if none has it within electionTime after its commit.
func (t *transferrer) awaitStored(ctx context.Context, term uint64, targets []raft.Server, index uint64) int {
	found := -1
	ended := func() bool {
		found = slices.IndexFunc(targets, func(srv raft.Server) bool { return t.stored(srv.ID, term) >= index })
		return found >= 0 || !t.leads(term)
	}
	poll(ctx, t.requestTimeout, func() bool { return ended() || t.raft.CommitIndex() >= index })
	poll(ctx, t.electionTime(), ended)
	return found
}

// transferTo makes a voter campaign at once, while no client proposals go to raft: the voter would
// lose the election for lack of an entry.
func (t *transferrer) transferTo(ctx context.Context, term uint64, to raft.Server) error {
	t.queue.pause()
	defer t.queue.resume()
	// A committed write gets its result also after the transfer. The apply may wait for disk space.
	committed := func() bool {
		return !t.leads(term) || (t.queue.appended() && t.raft.CommitIndex() >= t.raft.LastIndex())
	}
	if !poll(ctx, t.requestTimeout, committed) {
		return errors.New("the writes in progress were not committed in time")
	}
	stored := func() bool { return !t.leads(term) || t.stored(to.ID, term) >= t.raft.LastIndex() }
	if !poll(ctx, t.electionTime(), stored) {
		return fmt.Errorf("%s did not receive the newest entries in time", to.ID)
	}
	if !t.leads(term) {
		return nil // a further election would depose the next leader
	}
	asked := t.askToCampaign(to)
	var refused error
	ended := poll(ctx, 2*t.electionTime(), func() bool {
		select {
		case refused = <-asked:
		default:
		}
		return refused != nil || !t.leads(term)
	})
	switch {
	case !t.leads(term):
		return nil
	case ended:
		return fmt.Errorf("%s refused: %w", to.ID, refused)
	}
	return fmt.Errorf("%s did not start an election in time", to.ID)
}

// askToCampaign calls timeoutNow in the background. The result arrives after the time limit of a
// message at the latest.
func (t *transferrer) askToCampaign(voter raft.Server) <-chan error {
	result := make(chan error, 1)
	go func() { result <- t.timeoutNow(voter) }()
	return result
}

// poll calls done until it returns true, and reports whether that happened within limit.
func poll(ctx context.Context, limit time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(transferPoll)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}
