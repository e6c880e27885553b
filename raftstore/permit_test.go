package raftstore

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// requests are the messages with which a node can disturb another one.
func requests(
	s *Store, trans *raft.NetworkTransport, head raft.RPCHeader, term, entry uint64,
) map[string]func() (bool, error) {
	to := raft.ServerAddress(s.Addr())
	appended := func(m *raft.AppendEntriesRequest) (bool, error) {
		m.RPCHeader, m.Term = head, term
		var resp raft.AppendEntriesResponse
		err := trans.AppendEntries("n1", to, m, &resp)
		return resp.Success, err
	}
	return map[string]func() (bool, error){
		"a heartbeat": func() (bool, error) { return appended(&raft.AppendEntriesRequest{}) },
		"an entry": func() (bool, error) {
			return appended(&raft.AppendEntriesRequest{
				PrevLogEntry: 1,
				PrevLogTerm:  1,
				Entries:      []*raft.Log{{Index: 2, Term: entry, Type: raft.LogNoop}},
			})
		},
		"a vote": func() (bool, error) {
			var resp raft.RequestVoteResponse
			m := &raft.RequestVoteRequest{
				RPCHeader:          head,
				Term:               term,
				LastLogIndex:       9,
				LastLogTerm:        entry,
				LeadershipTransfer: true,
			}
			err := trans.RequestVote("n1", to, m, &resp)
			return resp.Granted, err
		},
		"a snapshot": func() (bool, error) {
			var resp raft.InstallSnapshotResponse
			m := &raft.InstallSnapshotRequest{
				RPCHeader:       head,
				SnapshotVersion: 1,
				Term:            term,
				LastLogIndex:    9,
				LastLogTerm:     entry,
			}
			m.Configuration = raft.EncodeConfiguration(raft.Configuration{})
			err := trans.InstallSnapshot("n1", to, m, &resp, strings.NewReader(""))
			return resp.Success, err
		},
	}
}

// A term is stored for good, and one near the end of its range would end the cluster.
func TestImpossibleTermsAreNotStored(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, trans, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1}, 1, 10)
		count := 0
		for _, terms := range [][2]uint64{{1 << 63, 10}, {1<<64 - 1, 1<<64 - 1}, {11 + 1<<32, 10}, {10, 11}} {
			for name, request := range requests(s, trans, headOf("n2"), terms[0], terms[1]) {
				if name == "a heartbeat" && terms[0] == 10 {
					continue // it has no entry
				}
				count++
				if ok, err := request(); ok || err == nil || !strings.Contains(err.Error(), "refused") {
					t.Errorf("%s of term %d with an entry of term %d: %t, %v", name, terms[0], terms[1], ok, err)
				}
			}
		}
		families, err := s.cfg.Registerer.(*prometheus.Registry).Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() == "konsul_raft_refused_messages_total" {
				for _, m := range f.GetMetric() {
					count -= int(m.GetCounter().GetValue())
				}
			}
		}
		if count != 0 {
			t.Errorf("%d messages more were refused than are counted", count)
		}
		if term, err := s.logs.Stable.GetUint64([]byte("CurrentTerm")); err != nil || term != 10 || s.Term() != 10 {
			t.Errorf("term %d, and %d on disk, %v", s.Term(), term, err)
		}
		if granted, err := requests(s, trans, headOf("n2"), 10+1<<32, 10)["a vote"](); !granted || err != nil {
			t.Errorf("the highest possible term: %t, %v", granted, err)
		}
	})
}

// A removed node has a valid certificate and the cluster's id.
func TestOnlyMembersDisturbAFollower(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, trans, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1}, 1, 10)
		nonMember := speaker(t, "n3")
		for _, name := range []string{"n3", "n2", ""} {
			for what, request := range requests(s, nonMember, headOf(name), 11, 10) {
				if ok, err := request(); ok || (err == nil && (what != "a vote" || name != "n3")) {
					t.Errorf("%s of n3, which says that it is %q: %t, %v", what, name, ok, err)
				}
			}
			if err := nonMember.TimeoutNow("n1", raft.ServerAddress(s.Addr()), &raft.TimeoutNowRequest{RPCHeader: headOf(name)}, &raft.TimeoutNowResponse{}); err == nil {
				t.Errorf("n3, which says that it is %q, starts an election", name)
			}
		}
		if _, leader, _ := s.Leader(); s.Term() != 10 || leader != "n2:1" || s.State() != "follower" {
			t.Fatalf("a %s of %s in term %d", s.State(), leader, s.Term())
		}
		// Without a leader n3 may be the next one, added by an entry that this node does not have
		// yet.
		if granted, err := requests(s, trans, headOf("n2"), 11, 10)["a vote"](); !granted || err != nil {
			t.Fatal(granted, err)
		}
		if ok, err := requests(s, nonMember, headOf("n3"), 12, 12)["an entry"](); !ok || err != nil {
			t.Errorf("a leader that was added meanwhile: %t, %v", ok, err)
		}
	})
}
