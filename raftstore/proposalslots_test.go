package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProposalSlots(t *testing.T) {
	const large = 1 << 20
	for name, tc := range map[string]struct {
		held []int64
		size int64
		want bool
	}{
		"within both bounds":            {[]int64{large}, large, true},
		"too many":                      {[]int64{1, 1, 1}, 1, false},
		"too many bytes":                {[]int64{large, large}, smallProposal + 1, false},
		"a small one beside large ones": {[]int64{large, large}, smallProposal, true},
	} {
		s := proposalSlots{maxCount: 3, maxBytes: 2 * large}
		for _, size := range tc.held {
			require.True(t, s.reserve(size), name)
		}
		require.Equal(t, tc.want, s.reserve(tc.size), name)
		if tc.want {
			s.release(tc.size)
		}
		for _, size := range tc.held {
			s.release(size)
		}
		require.Zero(t, s.inUse(), name)
		require.Zero(t, s.bytes.Load(), name)
	}
}
