package readindex

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/transport"
)

// Commit is a commit index from the leader: a notice, or a read index.
type Commit struct {
	Response
	Leader, Addr string
}

// Notifier passes the leader's commit index to this node's raft. Raft itself gets it with
// the next message that carries entries, or after CommitTimeout without one. For those 50 to
// 100 ms a follower has an acknowledged entry, but does not apply it, and reads and watches
// wait.
//
// Raft gets an AppendEntries without entries, as the leader could have sent it: previous entry
// and commit index are the read index. Raft checks the previous entry as always, so an entry
// that differs is never committed.
type Notifier struct {
	raft  *raft.Raft
	trans *transport.Transport
	logs  *raftlog.Log
	db    *mvcc.DB
	news  chan Commit // holds only the newest value
}

const (
	// announceAgain is the pause between attempts while a committed entry is not here yet.
	announceAgain = time.Millisecond
	// announceFor bounds the attempts: after that raft's own messages deliver the index.
	announceFor = 200 * time.Millisecond
)

// NewNotifier returns the notifier of a node whose Raft runs. trans is nil if it has no port.
func NewNotifier(r *raft.Raft, trans *transport.Transport, logs *raftlog.Log, db *mvcc.DB) *Notifier {
	return &Notifier{raft: r, trans: trans, logs: logs, db: db, news: make(chan Commit, 1)}
}

// Notify queues a commit index. It does not block.
func (n *Notifier) Notify(c Commit) {
	if c.EntryTerm == 0 || n.trans == nil || n.db.Published() >= c.Index {
		return
	}
	for {
		select {
		case n.news <- c:
			return
		default:
		}
		select {
		case queued := <-n.news:
			c = newer(c, queued)
		default:
		}
	}
}

// newer returns the one with the higher index, and a if they are equal.
func newer(a, b Commit) Commit {
	if b.Index > a.Index {
		return b
	}
	return a
}

// Run passes the queued indexes to raft until ctx ends.
func (n *Notifier) Run(ctx context.Context) {
	for {
		select {
		case c := <-n.news:
			n.announce(ctx, c)
		case <-ctx.Done():
			return
		}
	}
}

// announce returns when raft has the commit index, or cannot get it.
func (n *Notifier) announce(ctx context.Context, c Commit) {
	again := time.NewTimer(announceFor)
	defer again.Stop()
	for begun := time.Now(); time.Since(begun) < announceFor; {
		if n.db.Published() >= c.Index || n.raft.CommitIndex() >= c.Index {
			return
		}
		if n.raft.State() != raft.Follower || n.raft.CurrentTerm() != c.Term {
			return // the message would be that of an earlier leader
		}
		_, leader := n.raft.LeaderWithID()
		if string(leader) != c.Leader {
			return // raft would follow a leader again that has exited
		}
		// Raft logs a warning about a previous entry that it does not have, so check first.
		if n.logs.TermOf(c.Index) == c.EntryTerm && n.trans.Announce(c.Message()) {
			return
		}
		again.Reset(announceAgain)
		select {
		case <-again.C:
		case next := <-n.news:
			c = newer(next, c)
		case <-ctx.Done():
			return
		}
	}
}

// Message is the message the leader could have sent.
func (c Commit) Message() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax,
			ID:              []byte(c.Leader),
			Addr:            []byte(c.Addr),
		},
		Term:              c.Term,
		PrevLogEntry:      c.Index,
		PrevLogTerm:       c.EntryTerm,
		LeaderCommitIndex: c.Index,
	}
}
