package raftlog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/raftstore/datadir"
)

func TestATermAndAVoteTakeOneSyncEach(t *testing.T) {
	s := newLog(t, nil)
	syncs := 0
	count := func() { syncs++ }
	s.Flush.Gate.Store(&count)
	want := voteRecord{Term: 1 << 63, VoteTerm: 1 << 63, Candidate: strings.Repeat("h", 254) + ":65535"}
	require.NoError(t, s.Stable.SetUint64([]byte(keyCurrentTerm), want.Term))
	require.NoError(t, s.Stable.SetUint64([]byte(keyLastVoteTerm), want.VoteTerm))
	require.NoError(t, s.Stable.Set([]byte(keyLastVoteCand), []byte(want.Candidate)))
	require.Equal(t, 2, syncs)

	tooLong := voteRecord{Candidate: strings.Repeat("h", sectorSize)}
	require.ErrorContains(t, s.saveVote(tooLong), "too long")
	got, err := loadVote(s.Dir)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// Without its vote, a node could vote twice in a term.
func TestALogWithoutItsVoteDoesNotOpen(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing": os.Remove,
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"changed": func(path string) error {
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			return os.WriteFile(path, []byte(strings.Replace(string(b), `"term":7`, `"term":6`, 1)), 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			s, err := Open(o)
			require.NoError(t, err)
			require.NoError(t, s.SetTerm(7))
			require.NoError(t, s.Close())
			require.NoError(t, damage(filepath.Join(s.Dir, voteFile)))
			_, err = Open(o)
			require.ErrorIs(t, err, datadir.ErrDamaged)
			require.ErrorContains(t, err, voteFile)
		})
	}
}

func TestTheCopyBeforeARecoveryKeepsItsOwnVote(t *testing.T) {
	s := newLog(t, nil)
	require.NoError(t, s.SetTerm(7))
	kept, err := datadir.Keep(filepath.Dir(s.Dir), datadir.LogName)
	require.NoError(t, err)
	require.NoError(t, s.SetTerm(8))
	got, err := loadVote(datadir.LogDir(kept))
	require.NoError(t, err)
	require.Equal(t, voteRecord{Term: 7}, got)
}
