package raftlog

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestTheTermAndTypeOfALargeEntryNeedNoDisk(t *testing.T) {
	s := &Log{Cache: newLogCache()} // it has no files
	data := make([]byte, cacheBytes/2)
	for index := range uint64(10) {
		s.Cache.add([]*raft.Log{{Index: index + 1, Term: 7, Data: data}})
	}
	var l raft.Log
	require.False(t, s.Cache.get(3, &l))
	require.EqualValues(t, 7, s.TermOf(3))
	last, err := s.LastApplicable(3, nil)
	require.NoError(t, err)
	require.EqualValues(t, 3, last)

	// Another leader replaces entries whose data was dropped.
	s.Cache.Truncate(3, 10)
	s.Cache.add([]*raft.Log{{Index: 3, Term: 8, Data: data}})
	require.EqualValues(t, 8, s.TermOf(3))
	require.False(t, s.Cache.get(2, &l))
	require.True(t, s.Cache.get(3, &l))
	require.Len(t, l.Data, len(data))
}
