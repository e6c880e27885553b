package raftlog

import (
	"bytes"
	"os"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/raftstore/datadir"
)

// Only ErrDamaged makes a leader replace an entry by a snapshot. After any other error, a follower
// that needs the entry would wait forever.
func TestEveryFlippedBitOfAnEntryIsDamageOrHarmless(t *testing.T) {
	s := newLog(t, func(err error) { t.Error(err) })
	logs := entries(1, 3, 0)
	logs[0].Data, logs[1].Data, logs[2].Data = []byte("before"), []byte("flipped"), []byte("after")
	require.NoError(t, s.StoreLogs(logs))
	segment, err := lastSegment(s.Dir)
	require.NoError(t, err)
	file, err := os.OpenFile(segment, os.O_RDWR, 0)
	require.NoError(t, err)
	defer file.Close()
	intact := make([]byte, 1024)
	_, err = file.ReadAt(intact, 0)
	require.NoError(t, err)

	refused := 0
	for at := bytes.Index(intact, logs[0].Data); at < bytes.Index(intact, logs[2].Data); at++ {
		for bit := range 8 {
			_, err := file.WriteAt([]byte{intact[at] ^ 1<<bit}, int64(at))
			require.NoError(t, err)
			var got raft.Log
			err = s.Stored(2, &got)
			if err != nil {
				require.ErrorIs(t, err, datadir.ErrDamaged, "byte %d, bit %d", at, bit)
				refused++
				continue
			}
			require.Equal(t, []any{logs[1].Index, logs[1].Term, logs[1].Type, logs[1].Data},
				[]any{got.Index, got.Term, got.Type, got.Data})
		}
		_, err := file.WriteAt(intact[at:at+1], int64(at))
		require.NoError(t, err)
	}
	require.Greater(t, refused, 8*len(logs[1].Data))
}
