package raftlog

import (
	"bytes"
	"os"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestALogContinuesBeforeItsTornEntry(t *testing.T) {
	entry := func(index uint64) *raft.Log {
		return &raft.Log{Index: index, Term: 1, Data: bytes.Repeat([]byte{byte(index)}, 50)}
	}
	for torn := uint64(1); torn <= 4; torn++ {
		o := testOptions(t)
		o.SyncWrites, o.SegmentSize = false, 1<<20
		appendAfter := func(last, count uint64) {
			s, err := Open(o)
			require.NoError(t, err)
			found, err := s.LastIndex()
			require.NoError(t, err)
			require.Equal(t, last, found)
			for i := range count {
				require.NoError(t, s.StoreLog(entry(last+1+i)))
			}
			require.NoError(t, s.Close())
		}
		appendAfter(0, 4)
		path, err := lastSegment(o.DataDir + "/raft")
		require.NoError(t, err)
		segment, err := os.ReadFile(path)
		require.NoError(t, err)
		segment[bytes.Index(segment, entry(torn).Data)+10] = 0
		require.NoError(t, os.WriteFile(path, segment, 0o600))

		require.NoError(t, DropTornTail(o.DataDir, torn, o.Logger))
		kept, err := os.ReadFile(path)
		require.NoError(t, err)
		require.True(t, bytes.Equal(segment, kept), "entry %d was synced, so it is damaged", torn)

		require.NoError(t, DropTornTail(o.DataDir, torn-1, o.Logger))
		appendAfter(torn-1, 1)
		appendAfter(torn, 0) // the old entries after it do not return
	}
}
