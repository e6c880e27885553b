package raftlog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestTheLogContinuesAfterACrashAtTheEndOfASegment(t *testing.T) {
	for name, c := range map[string]struct {
		size int // of entry 4; a large one fills the segment
		torn bool
		last uint64
	}{
		"full":            {40_000, false, 4},
		"full and torn":   {40_000, true, 3},
		"ended":           {10, false, 4},
		"ended, and torn": {10, true, 4},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.SegmentSize = 32 << 10
			s, err := Open(o)
			require.NoError(t, err)
			require.NoError(t, s.StoreLogs(entries(1, 3, 10)))
			tail, err := lastSegment(s.Dir)
			require.NoError(t, err)
			state, err := os.ReadFile(filepath.Join(s.Dir, walMetaFile))
			require.NoError(t, err)
			if c.size < o.SegmentSize {
				s.EndSegment()
			}
			require.NoError(t, s.StoreLogs(entries(4, 4, c.size)))
			require.NoError(t, s.StoreLogs(entries(5, 5, 10)))
			require.NoError(t, s.Close())

			// Undo everything after the index was written.
			next, err := lastSegment(s.Dir)
			require.NoError(t, err)
			require.NotEqual(t, tail, next)
			require.NoError(t, os.Remove(next))
			require.NoError(t, os.WriteFile(filepath.Join(s.Dir, walMetaFile), state, 0o600))
			if c.torn {
				b, err := os.ReadFile(tail)
				require.NoError(t, err)
				end, _ := readableEnd(b)
				require.NoError(t, zero(tail, end-walFrameLen, walFrameLen))
			}

			for last := c.last; last < c.last+2; last++ {
				s, err = Open(o)
				require.NoError(t, err)
				found, err := s.LastIndex()
				require.NoError(t, err)
				require.Equal(t, last, found)
				for index := range last {
					require.NoError(t, s.GetLog(index+1, new(raft.Log)))
				}
				require.NoError(t, s.StoreLogs(entries(last+1, last+1, 10)))
				require.NoError(t, s.Close())
			}
		})
	}
}
