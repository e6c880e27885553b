package raftlog

import (
	"bytes"
	"os"
	"testing"
	"time"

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

// An entry ends with the time of its append, whose bytes can resemble the end of a batch.
func TestATornBatchIsNotTakenForDamage(t *testing.T) {
	appendedAt := time.Unix(0x03030303, 0x03030303).In(time.FixedZone("", 0))
	for size := range walFrameLen { // each position of the time in the last frame
		o := testOptions(t)
		s, err := Open(o)
		require.NoError(t, err)
		entry := func(index uint64) *raft.Log {
			return &raft.Log{Index: index, Term: 1, Data: make([]byte, size+1), AppendedAt: appendedAt}
		}
		require.NoError(t, s.StoreLog(entry(1)))
		require.NoError(t, s.StoreLogs([]*raft.Log{entry(2), entry(3)}))
		require.NoError(t, s.Close())
		path, err := lastSegment(o.DataDir + "/raft")
		require.NoError(t, err)
		segment, err := os.ReadFile(path)
		require.NoError(t, err)
		end, _ := readableEnd(segment)
		require.NoError(t, zero(path, end-walFrameLen, walFrameLen))

		s, err = Open(o)
		require.NoError(t, err)
		last, err := s.LastIndex()
		require.NoError(t, err)
		require.EqualValues(t, 1, last)
		require.NoError(t, s.Close())
	}
}

func TestAnUnreadableBatchBeforeAnotherIsDamage(t *testing.T) {
	o := testOptions(t)
	s, err := Open(o)
	require.NoError(t, err)
	for i, data := range []string{"first", "second", "third"} {
		require.NoError(t, s.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: []byte(data)}))
	}
	require.NoError(t, s.Close())
	path, err := lastSegment(o.DataDir + "/raft")
	require.NoError(t, err)
	segment, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, zero(path, bytes.Index(segment, []byte("second"))-2*walFrameLen, 2*walFrameLen))

	_, err = Open(o)
	require.ErrorContains(t, err, "but entry 3 follows")
}
