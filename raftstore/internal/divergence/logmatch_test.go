package divergence

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// follower is in term 3. It has the entries 1 to 5 of term 2, and has applied three of them.
type follower struct{}

func (follower) CurrentTerm() uint64                 { return 3 }
func (follower) LastIndex() uint64                   { return 5 }
func (follower) LogCommitted() uint64                { return 3 }
func (follower) RestoreIndex() uint64                { return 0 }
func (follower) SnapshotIndex() uint64               { return 0 }
func (follower) TermAt(uint64) uint64                { return 0 }
func (follower) List() ([]*raft.SnapshotMeta, error) { return nil, nil }

func entry(index, term uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: term, Data: []byte(data)}
}

func startFollower(evidence *string, engineVersion uint64) *LogMatch {
	m := NewLogMatch(LogOptions{
		Node: nodeFor(evidence), State: follower{}, Snapshots: follower{}, ElectionTimeout: time.Hour,
		Fingerprint: func(index uint64) raftlog.Fingerprint { return raftlog.FingerprintOf(entry(index, 2, "own")) },
	}, engineVersion)
	m.Start(follower{})
	return m
}

func message(term uint64, l *raft.Log) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: l.Index - 1, PrevLogTerm: 2, Entries: []*raft.Log{l}}
}

func TestWhichEntriesConflict(t *testing.T) {
	for name, tc := range map[string]struct {
		message       *raft.AppendEntriesRequest
		engineVersion uint64
		refused       bool
	}{
		"an equal entry":                       {message(3, entry(3, 2, "own")), 3, false},
		"a new entry":                          {message(3, entry(6, 3, "other")), 3, false},
		"other data in the same term":          {message(3, entry(5, 2, "other")), 3, true},
		"another term, not applied":            {message(3, entry(4, 3, "other")), 3, false},
		"another term, applied":                {message(3, entry(3, 3, "other")), 3, true},
		"another term, applied before a crash": {message(3, entry(4, 3, "other")), 4, true},
		"a deposed leader, which Raft rejects": {message(2, entry(3, 2, "other")), 3, false},
	} {
		m := startFollower(new(string), tc.engineVersion)
		require.Equal(t, tc.refused, m.Admit("leader", tc.message) != nil, name)
		require.Equal(t, tc.refused, m.Admit("leader", &raft.AppendEntriesRequest{Term: 3}) != nil,
			"a heartbeat after %s", name)
		require.Equal(t, tc.refused, m.Mismatch() != nil, name)
	}
}

func TestReadsWaitUntilTheLogIsCompared(t *testing.T) {
	m := startFollower(new(string), 3)
	require.ErrorIs(t, m.MayRead(5), status.ErrNotReady)
	require.NoError(t, m.Admit("leader", message(3, entry(6, 3, "new"))))
	require.NoError(t, m.MayRead(5))
}

func TestOnlyAMajorityDecidesAConflict(t *testing.T) {
	for name, tc := range map[string]struct {
		term     uint64
		err      error
		diverged bool
	}{
		"a majority follows the leader": {3, nil, true},
		"it has no majority":            {0, status.ErrNotReady, false},
		"it leads in another term":      {4, nil, false},
	} {
		var evidence string
		m := startFollower(&evidence, 3)
		m.ConfirmedTerm = func(string, string) (uint64, error) { return tc.term, tc.err }
		require.Error(t, m.Admit("leader", message(3, entry(3, 2, "other"))))
		m.Resolve(false)
		require.Equal(t, tc.diverged, evidence != "", name)
	}
}
