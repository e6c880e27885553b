package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/repository"
)

// shortLog restricts the part in elections of a node that has lost its engine, until it has caught
// up with a leader. Its log may lack entries that it has acknowledged. See raftstore/DESIGN.md,
// "Starting and repairing a node".
type shortLog struct {
	*reader
	// newest is the end of the newest log among all other voters; nil until each has reported it.
	newest atomic.Pointer[logEnd]
}

// logEnd is the last entry of a log.
type logEnd struct{ term, index uint64 }

func (e logEnd) before(other logEnd) bool {
	return e.term < other.term || (e.term == other.term && e.index < other.index)
}

var errShortLog = errors.New("refused: this node has lost its engine, and the candidate may lack acknowledged writes")

func (l *shortLog) suspected() bool { return l.id.LostEngine() && !l.caughtUp.Load() }

// mayElect reports whether this node may support a candidate, itself included, whose log ends at
// term and index.
func (l *shortLog) mayElect(term, index uint64) bool {
	if !l.suspected() {
		return true
	}
	newest := l.newest.Load()
	return newest != nil && !logEnd{term, index}.before(*newest)
}

// admit refuses a request for a vote or a pre-vote that mayElect forbids.
func (l *shortLog) admit(cmd any) error {
	allowed := true
	switch m := cmd.(type) {
	case *raft.RequestVoteRequest:
		allowed = l.mayElect(m.LastLogTerm, m.LastLogIndex)
	case *raft.RequestPreVoteRequest:
		allowed = l.mayElect(m.LastLogTerm, m.LastLogIndex)
	}
	if !allowed {
		return errShortLog
	}
	return nil
}

// watch asks the other voters for the ends of their logs, for as long as there is no leader.
func (l *shortLog) watch() {
	if !l.suspected() {
		return
	}
	logAt := time.Now().Add(l.cfg.StallTimeout)
	l.every(l.cfg.Heartbeat/4, func() {
		if _, _, hasLeader := l.Leader(); hasLeader || !l.suspected() {
			return
		}
		newest, err := l.askVoters()
		if err == nil {
			l.newest.Store(&newest)
		} else if l.newest.Load() == nil && time.Now().After(logAt) {
			logAt = time.Now().Add(time.Minute)
			l.log.Warn("this node does not vote, because it has lost its engine and may lack acknowledged writes: "+
				"start all other voters; if one is permanently lost and the rest elect no leader, "+
				"see "+repository.URL+"docs/repair.md#lost-majority", "error", err)
		}
	})
}

// askVoters returns the end of the newest log among the other voters, unless one does not report
// it.
func (l *shortLog) askVoters() (newest logEnd, err error) {
	for _, srv := range l.servers() {
		if srv.Suffrage != raft.Voter || string(srv.ID) == l.NodeID() {
			continue
		}
		end, err := l.askVoter(srv)
		if err != nil {
			return newest, fmt.Errorf("asking voter %s for the end of its log: %w", srv.ID, err)
		}
		if newest.before(end) {
			newest = end
		}
	}
	return newest, nil
}

func (l *shortLog) askVoter(srv raft.Server) (logEnd, error) {
	ctx, cancel := context.WithTimeout(l.closing, 2*l.cfg.Election)
	defer cancel()
	body, err := l.client.Call(ctx, string(srv.ID), string(srv.Address), methodMember, nil)
	if err != nil {
		return logEnd{}, err
	}
	var resp memberResponse
	if err := json.Unmarshal(body, &resp); err != nil {
		return logEnd{}, err
	}
	if resp.Leader != "" {
		return logEnd{}, fmt.Errorf("it names the leader %s instead", resp.Leader)
	}
	return logEnd{resp.LastTerm, resp.LastIndex}, nil
}
