package raftstore

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// indexResponse is the leader's response to a follower that asks for a read index. The leader
// also sends it without a request, as the notice of a commit.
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

const (
	// A leader is busy if it commits again within busyInterval. It then delays a notice by
	// noticeDelay, because the next entry is likely to follow and to make the notice unnecessary.
	busyInterval = 10 * time.Millisecond
	noticeDelay  = time.Millisecond
)

// sendCommits sends the leader's commit index to the followers whenever no further entry carries
// it, so that their watches and stale reads see a write at once. It runs until the store stops.
func (r *reader) sendCommits() {
	var calls sync.WaitGroup
	defer calls.Wait()
	var published uint64
	for {
		begin := time.Now()
		if !r.awaitLeading() || r.db.WaitPublished(r.stopping, published+1) != nil {
			return
		}
		published = r.db.Published()
		commit := r.raft.CommitIndex()
		if time.Since(begin) < busyInterval {
			time.Sleep(noticeDelay)
		}
		if r.raft.LastIndex() > commit {
			continue
		}
		notice := r.indexResponseFor(commit).encode()
		for _, member := range r.servers() {
			if r.respondsToHeartbeats(member.ID) {
				calls.Go(func() { r.sendCommit(member, notice) })
			}
		}
	}
}

// awaitLeading returns true when this node leads, and false when the store stops.
func (r *reader) awaitLeading() bool {
	for {
		changed := r.leader.LeaderChanges()
		if r.trans != nil && r.leader.IsLeader() {
			return true
		}
		select {
		case <-changed:
		case <-r.stopping.Done():
			return false
		}
	}
}

// sendCommit sends one notice. If that fails, Raft's own message follows after CommitTimeout.
func (r *reader) sendCommit(to raft.Server, notice []byte) {
	ctx, cancel := context.WithTimeout(r.stopping, r.MinTimeout())
	defer cancel()
	_, _ = r.client.Call(ctx, string(to.ID), string(to.Address), methodCommitNotice, notice)
}

// handleCommitNotice receives a notice. It ignores one that is not from this node's leader.
func (r *reader) handleCommitNotice(_ context.Context, from string, body []byte) ([]byte, error) {
	notice, err := decodeIndexResponse(body)
	if err != nil || !r.isUp() {
		return nil, err
	}
	id, addr, _ := r.Leader()
	if id == from && r.usable() == nil && r.logMatch.MayRead(notice.index) == nil {
		r.commits.notify(committed{indexResponse: notice, leader: id, addr: addr})
	}
	return nil, nil
}

// committed is a commit index from the leader: a notice, or a read index.
type committed struct {
	indexResponse
	leader, addr string
}

// commitNotifier passes the leader's commit index to this node's raft. Raft itself gets it with
// the next message that carries entries, or after CommitTimeout without one. For those 50 to
// 100 ms a follower has an acknowledged entry, but does not apply it, and reads and watches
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
		case queued := <-t.news:
			c = newer(c, queued)
		default:
		}
	}
}

// newer returns the one with the higher index, and a if they are equal.
func newer(a, b committed) committed {
	if b.index > a.index {
		return b
	}
	return a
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
		case next := <-t.news:
			c = newer(next, c)
		case <-t.stopping.Done():
			return
		}
	}
}

// message is the message the leader could have sent.
func (c committed) message() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax,
			ID:              []byte(c.leader),
			Addr:            []byte(c.addr),
		},
		Term:         c.term,
		PrevLogEntry: c.index, PrevLogTerm: c.entryTerm, LeaderCommitIndex: c.index,
	}
}
