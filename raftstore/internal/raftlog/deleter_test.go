package raftlog

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAppendsContinueWhileOldSegmentsAreDeleted(t *testing.T) {
	const size = 64 << 10 // each entry fills a segment
	options := testOptions(t)
	options.SegmentSize = size
	s, err := Open(options)
	require.NoError(t, err)
	defer s.Close()
	last := uint64(0)
	store := func() {
		last++
		require.NoError(t, s.StoreLogs(entries(last, last, size)))
	}
	for range 10 {
		store()
	}

	// Without the check of the lock, the append would deadlock instead of failing.
	var deleted []string
	s.deleter.deleteNow = func(path string) error {
		require.True(t, s.writing.TryLock(), "appends wait for the deletion of %s", filepath.Base(path))
		s.writing.Unlock()
		store()
		deleted = append(deleted, path)
		return s.deleteSegment(path)
	}
	require.NoError(t, s.DeleteRange(1, 6))
	require.Len(t, deleted, 5, "the entry at the index of the snapshot stays")
	for _, path := range deleted {
		require.NoFileExists(t, path)
	}
}
