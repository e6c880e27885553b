package raftstore

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/readindex"
)

// indexResponseFor describes a read index of this leader.
func (r *reader) indexResponseFor(index uint64) readindex.Response {
	a := readindex.Response{Index: index, Term: r.leader.ready()}
	// If this node no longer led when the index was fetched, the index is another leader's, and
	// this node's own entry there may never have been committed.
	if term := r.logs.TermOf(index); r.leads(a.Term) {
		a.EntryTerm = term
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
		// An entry carries the commit index only if it is sent after the commit. With one batch in
		// flight, that holds for every entry that is not committed yet. If batches overlap, any
		// entry in the log may have left before the commit.
		sentBefore := commit
		if r.leader.queue.overlaps() {
			sentBefore = r.raft.LastIndex()
		}
		if time.Since(begin) < busyInterval {
			time.Sleep(noticeDelay)
		}
		if r.raft.LastIndex() > sentBefore {
			continue
		}
		notice := r.indexResponseFor(commit).Encode()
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
	notice, err := readindex.Decode(body)
	if err != nil || !r.isUp() {
		return nil, err
	}
	id, addr, _ := r.Leader()
	if id == from && r.usable() == nil && r.logMatch.MayRead(notice.Index) == nil {
		r.commits.Notify(readindex.Commit{Response: notice, Leader: id, Addr: addr})
	}
	return nil, nil
}
