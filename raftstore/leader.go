package raftstore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/raftstore/internal/future"
)

// leadership tracks the leader, makes this node ready when it is elected, and transfers its
// leadership to others (transfer.go).
type leadership struct {
	*node
	queue     *proposalQueue
	transfers *transferrer // set when Raft runs

	// readyTerm is the term in which this node leads and has applied an entry of
	// its own; 0 = none.
	readyTerm atomic.Uint64

	mu      sync.Mutex
	changed chan struct{}
	waits   map[*leaderWait]struct{}
}

func newLeadership(n *node, queue *proposalQueue) *leadership {
	return &leadership{node: n, queue: queue, changed: make(chan struct{}), waits: map[*leaderWait]struct{}{}}
}

// ready is the term in which this node leads and has applied everything that earlier leaders
// committed; 0 = none.
func (l *leadership) ready() uint64 { return l.readyTerm.Load() }

// IsLeader reports whether this node leads and has applied everything that
// earlier leaders committed.
func (l *leadership) IsLeader() bool { return l.leads(l.ready()) }

// stepDown ends this node's leadership of term, and the requests that wait for it. It needs neither
// the disk nor Raft's main goroutine.
func (l *leadership) stepDown(term uint64) {
	l.trans.Mute(term)
	l.queue.interrupt()
	l.signal()
}

// LeaderChanges returns a channel that is closed at the next change of the leader or of
// IsLeader. Call it before reading the state, and again for each wait.
func (l *leadership) LeaderChanges() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// pause delays a retry until the leader changes. It waits only briefly, because the change may have
// come before the failed attempt.
func (l *leadership) pause(ctx context.Context, changed <-chan struct{}, attempt int) {
	b := sleep.Backoff{First: 10 * time.Millisecond, Limit: 100 * time.Millisecond}
	t := time.NewTimer(b.At(attempt))
	defer t.Stop()
	select {
	case <-changed:
	case <-t.C:
	case <-ctx.Done():
	case <-l.closing.Done():
	}
}

func (l *leadership) signal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.changed)
	l.changed = make(chan struct{})
}

// leadershipPoll finds transitions that raft's channels dropped.
const leadershipPoll = 100 * time.Millisecond

// watch signals changes of the leader, and makes a new leader ready. A leader that
// has applied an entry of its own term has everything that earlier leaders committed, so it
// may serve reads. Raft's LeaderCh drops transitions, so state and term are polled as well.
func (l *leadership) watch() {
	seen := make(chan raft.Observation, 64)
	obs := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	l.raft.RegisterObserver(obs)
	defer l.raft.DeregisterObserver(obs)
	tick := time.NewTicker(leadershipPoll)
	defer tick.Stop()
	var last leaderView
	for {
		if now := l.view(); now != last {
			l.metrics.leaderSeen(last, now)
			last = now
			l.signal()
		}
		l.beginTerm()
		l.sweep(time.Now())
		select {
		case <-seen:
		case <-l.raft.LeaderCh():
		case <-tick.C:
		case <-l.stopping.Done():
			return
		}
	}
}

type leaderView struct {
	id    raft.ServerID
	addr  raft.ServerAddress
	state raft.RaftState
}

func (l *leadership) view() leaderView {
	addr, id := l.raft.LeaderWithID()
	return leaderView{id: id, addr: addr, state: l.raft.State()}
}

// beginTerm makes a newly elected leader ready, by committing an entry of its term.
func (l *leadership) beginTerm() {
	term := l.raft.CurrentTerm()
	if !l.leads(term) || l.ready() == term {
		return
	}
	// Counted as a proposal, so that Shutdown waits for it: raft drops its queue when it
	// stops.
	l.queue.slots.reserveOwn()
	defer l.queue.slots.releaseOwn()
	if l.usable() != nil {
		return
	}
	start := time.Now()
	if err := l.firstEntry(); err != nil {
		l.log.Debug("first entry of a new leader failed", "term", term, "error", err)
		return
	}
	// A node leads at most once in a term: if it still does, the entry was of this term.
	if !l.leads(term) {
		return
	}
	l.readyTerm.Store(term)
	l.signal()
	l.log.Info("this node leads", "term", term, "took", time.Since(start))
}

// firstEntry returns when an entry of this term and everything before it are applied here. The
// entry is a command that changes nothing, not raft's Barrier. State machines do not see
// barriers: a snapshot after one would have an index that the engine has not published, and
// the newest index would differ between nodes. Snapshots would fail, and digests wait, until
// the next write.
//
// In a new cluster the entry raises the format instead, so no request sees an earlier one. A full
// disk stores only the empty command, and package cluster then raises the format later.
func (l *leadership) firstEntry() (err error) {
	data := command.Empty()
	if l.lacksFormat() && !l.logs.DiskFull() {
		raise := Own("log format", &command.FormatRaise{Format: l.id.Format()})
		data, err = raise.encode(command.Type_TYPE_FORMAT_RAISE, 0)
		if err != nil {
			return err
		}
	}
	return future.Await(l.stopping, l.raft.Apply(data, l.cfg.Election))
}

// lacksFormat reports whether the state has an earlier format than the data directory: the cluster
// is new, or a replay has not reached the raise, which is harmless to repeat.
func (l *leadership) lacksFormat() bool {
	format := l.Format()
	return format < logformat.Newest && format < l.id.Format()
}

// afterChange calls its argument when no response of the leader at addr is expected any more: it
// has exited, or another node leads and the last contact is half an election timeout ago. The
// returned function cancels the wait.
func (l *leadership) afterChange(addr string, then func()) (stop func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &leaderWait{addr: addr, then: then}
	l.waits[w] = struct{}{}
	return func() {
		l.mu.Lock()
		delete(l.waits, w)
		l.mu.Unlock()
	}
}

// leaderWait is a call that waits for a response of the leader at addr.
type leaderWait struct {
	addr  string
	since time.Time // the last contact with that leader; zero while it leads
	then  func()
}

// sweep ends the waits for leaders that were replaced.
func (l *leadership) sweep(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waits) == 0 {
		return
	}
	_, addr, _ := l.Leader()
	for w := range l.waits {
		switch {
		case addr == w.addr:
			w.since = time.Time{}
		case addr == "" && l.leaderExited(): // the call may wait for a connection to a vanished address
			w.then()
			delete(l.waits, w)
		case w.since.IsZero():
			w.since = l.raft.LastContact()
		case addr != "" && at.Sub(w.since) > l.cfg.Election/2:
			w.then()
			delete(l.waits, w)
		}
	}
}

// maySyncAsync reports whether entries may be sent before they are on disk: this node leads
// other voters, which have to acknowledge them, and all entries are commands.
func (l *leadership) maySyncAsync(logs []*raft.Log) bool {
	for _, entry := range logs {
		if entry.Type != raft.LogCommand {
			return false
		}
	}
	return l.trans != nil && l.raft.State() == raft.Leader && len(l.voters()) > 1
}
