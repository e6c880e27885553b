package raftstore

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// indexResponse is the leader's response to a follower that asks for a read index.
//
//	+------------+-----------------+------------------+
//	| index (8)  | entry's term (8)| leader's term (8)|   big endian
//	+------------+-----------------+------------------+
//
// The entry at index is committed. Its term is 0 if the leader's log does not have it any more.
type indexResponse struct {
	index, entryTerm, term uint64
}

const indexResponseLen = 24

func (a indexResponse) encode() []byte {
	b := make([]byte, 0, indexResponseLen)
	b = binary.BigEndian.AppendUint64(b, a.index)
	b = binary.BigEndian.AppendUint64(b, a.entryTerm)
	return binary.BigEndian.AppendUint64(b, a.term)
}

func decodeIndexResponse(b []byte) (indexResponse, error) {
	if len(b) != indexResponseLen {
		return indexResponse{}, fmt.Errorf("a read index of %d bytes, not %d", len(b), indexResponseLen)
	}
	return indexResponse{
		index:     binary.BigEndian.Uint64(b),
		entryTerm: binary.BigEndian.Uint64(b[8:]),
		term:      binary.BigEndian.Uint64(b[16:]),
	}, nil
}

// indexResponseFor describes a read index of this leader.
func (r *reader) indexResponseFor(index uint64) indexResponse {
	a := indexResponse{index: index, term: r.leader.ready()}
	// If this node no longer led when the index was fetched, the index is another leader's, and
	// this node's own entry there may never have been committed.
	if term := r.logs.TermOf(index); r.leads(a.term) {
		a.entryTerm = term
	}
	return a
}

// committed is a leader's response to a follower's read index request.
type committed struct {
	indexResponse
	leader, addr string
}

// commitNotifier passes the leader's commit index to this node's raft. Raft itself gets it with
// the next message that carries entries, or after CommitTimeout without one. For those 50 to
// 100 ms a follower has an acknowledged entry, but does not apply it, and linearizable reads
// wait.
//
// Raft gets an AppendEntries without entries, as the leader could have sent it: previous entry
// and commit index are the read index. Raft checks the previous entry as always, so an entry
// that differs is never committed.
type commitNotifier struct {
	*node
	news chan committed // holds only the newest value
}

const (
	// announceAgain is the pause between attempts while a committed entry is not here yet.
	announceAgain = time.Millisecond
	// announceFor bounds the attempts: after that raft's own messages deliver the index.
	announceFor = 200 * time.Millisecond
)

func newCommitNotifier(n *node) *commitNotifier {
	return &commitNotifier{node: n, news: make(chan committed, 1)}
}

// notify queues a commit index. It does not block.
func (t *commitNotifier) notify(c committed) {
	if c.entryTerm == 0 || t.trans == nil || t.db.Published() >= c.index {
		return
	}
	for {
		select {
		case t.news <- c:
			return
		default:
		}
		select {
		case <-t.news: // drop the older value: requests run one after another
		default:
		}
	}
}

func (t *commitNotifier) run() {
	for {
		select {
		case c := <-t.news:
			t.announce(c)
		case <-t.stopping.Done():
			return
		}
	}
}

// announce returns when raft has the commit index, or cannot get it.
func (t *commitNotifier) announce(c committed) {
	again := time.NewTimer(announceFor)
	defer again.Stop()
	for begun := time.Now(); time.Since(begun) < announceFor; {
		if t.db.Published() >= c.index || t.raft.CommitIndex() >= c.index {
			return
		}
		if t.raft.State() != raft.Follower || t.raft.CurrentTerm() != c.term {
			return // the message would be that of an earlier leader
		}
		// Raft logs a warning about a previous entry that it does not have, so check first.
		if t.logs.TermOf(c.index) == c.entryTerm && t.trans.Announce(c.message()) {
			return
		}
		again.Reset(announceAgain)
		select {
		case <-again.C:
		case newer := <-t.news:
			c = newer
		case <-t.stopping.Done():
			return
		}
	}
}

// message is the message the leader could have sent.
func (c committed) message() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader:    raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(c.leader), Addr: []byte(c.addr)},
		Term:         c.term,
		PrevLogEntry: c.index, PrevLogTerm: c.entryTerm, LeaderCommitIndex: c.index,
	}
}
