package raftlog

import (
	"runtime"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestFullSegmentsKeepNoBuffers(t *testing.T) {
	const segments, size = 60, 600 << 10 // raft-wal rounds its buffer up to 1 MiB
	options := testOptions(t)
	options.SegmentSize = 512 << 10
	s, err := Open(options)
	require.NoError(t, err)
	defer s.Close()
	heap := func() int64 {
		var m runtime.MemStats
		s.Cache.Truncate(0, ^uint64(0))
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	for index := uint64(1); index <= segments; index++ {
		require.NoError(t, s.StoreLogs(entries(index, index, size)))
	}
	require.Less(t, heap()-before, int64(segments<<20/4))

	// The segments can still be read and cut at both ends.
	require.NoError(t, s.DeleteRange(1, 10))
	require.NoError(t, s.DeleteRange(50, segments))
	require.NoError(t, s.StoreLogs(entries(50, 52, size)))
	for index := uint64(11); index <= 52; index++ {
		var entry raft.Log
		require.NoError(t, s.Stored(index, &entry))
		require.Equal(t, index, entry.Term)
	}
}
