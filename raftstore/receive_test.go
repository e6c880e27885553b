package raftstore

import (
	"bytes"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// A follower builds the engine of a snapshot while that arrives, before it knows whether raft will
// install it.
func TestASnapshotThatIsNotInstalledLeavesNoDraft(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, trans, send := follower(t)
		send(&raft.AppendEntriesRequest{Term: 10, PrevLogEntry: 1, PrevLogTerm: 1}, 2, 10)
		leader := fsmtest.New(t)
		for range 9 {
			leader.Txn(fsmtest.Set("k", "v"))
		}
		var backup bytes.Buffer
		_, _, err := leader.Backup(t.Context(), &backup, 0, nil)
		require.NoError(t, err)
		state := fsmtest.ReadFile(t, backup.Bytes())
		state.Header.ClusterID = s.ClusterID()
		intact := state.Bytes()
		damaged := slices.Clone(intact)
		damaged[len(damaged)-1]++
		install := func(file []byte, term, index uint64) bool {
			var resp raft.InstallSnapshotResponse
			err := trans.InstallSnapshot("n1", raft.ServerAddress(s.Addr()), &raft.InstallSnapshotRequest{
				RPCHeader:       headOf("n2"),
				SnapshotVersion: 1,
				Term:            term,
				LastLogIndex:    index,
				LastLogTerm:     term,
				Size:            int64(len(file)),
				Configuration:   raft.EncodeConfiguration(s.raft.GetConfiguration().Configuration()),
			}, &resp, bytes.NewReader(file))
			return err == nil && resp.Success
		}
		for name, c := range map[string]struct {
			file        []byte
			term, index uint64
		}{
			"damaged at its end": {damaged, 10, 9},
			"ahead of its index": {intact, 10, 8},
			"of an old term":     {intact, 9, 9},
		} {
			live := s.db.Store().Live()
			require.False(t, install(c.file, c.term, c.index), name)
			require.Same(t, live, s.db.Store().Live(), name)
			dirs, err := filepath.Glob(filepath.Join(s.db.Store().Root(), "[0-9]*"))
			require.NoError(t, err)
			require.Len(t, dirs, 1, name)
		}
		require.True(t, install(intact, 10, 9))
		require.EqualValues(t, 9, s.db.Published())
	})
}
