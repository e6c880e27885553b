package snapstore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/raftstore/internal/raftlog"
)

func TestTheRetainedLogIsBoundedInBytes(t *testing.T) {
	const logBytes, plenty = 1 << 20, 1 << 30
	log := &raftlog.Log{Dir: t.TempDir()}
	require.NoError(t, os.WriteFile(filepath.Join(log.Dir, "segment"), make([]byte, logBytes), 0o600))
	for name, c := range map[string]struct {
		state, spare int64
		first, want  uint64
	}{
		"within the limits":               {logBytes, plenty, 1, 20},
		"larger than the state":           {logBytes / 4, plenty, 1, 30},
		"larger than the free space":      {logBytes, logBytes / 2, 1, 30},
		"only its first part is too much": {logBytes * 3 / 10, plenty, 1, 20},
		"n2 needs a snapshot":             {logBytes, plenty, 22, 30},
		"both need a snapshot":            {logBytes, plenty, 32, 100},
	} {
		s := NewSchedule(ScheduleOptions{
			Log: log, Logger: hclog.NewNullLogger(),
			StateBytes: func() int64 { return c.state },
			SpareBytes: func() int64 { return c.spare },
			Followers: func() map[raft.ServerID]uint64 {
				return map[raft.ServerID]uint64{"n2": 20, "n3": 30, "n4": 200}
			},
		})
		s.minRetained = 1
		require.Equal(t, c.want, s.Keep(c.first, 100), name)
	}
}

// For example, two followers receive the same snapshot. Neither may keep the log for the other.
func TestAFullDiskEndsTheRetentionForFollowersAtTheSameEntry(t *testing.T) {
	log := &raftlog.Log{Dir: t.TempDir()}
	require.NoError(t, os.WriteFile(filepath.Join(log.Dir, "segment"), make([]byte, 1<<10), 0o600))
	s := NewSchedule(ScheduleOptions{
		Log: log, Logger: hclog.NewNullLogger(),
		StateBytes: func() int64 { return 0 },
		SpareBytes: func() int64 { return 0 },
		Followers:  func() map[raft.ServerID]uint64 { return map[raft.ServerID]uint64{"n2": 20, "n3": 20, "n4": 21} },
	})
	require.EqualValues(t, 100, s.Keep(20, 100), "the log stays although the disk is full")
}
