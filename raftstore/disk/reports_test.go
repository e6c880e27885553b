package disk

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// One full disk among three does not stop writes, two do. Voters that do not respond count only
// beside a full one.
func TestDisksOfAMajority(t *testing.T) {
	for _, c := range []struct {
		a, b, c Level
		full    bool
		best    raft.ServerID
	}{
		{SpaceForAll, SpaceForAll, SpaceForAll, false, "a"},
		{SpaceForAll, NoSpace, SpaceForAll, false, "a"},
		{SpaceForDeletions, SpaceForAll, SpaceForAll, false, "another"},
		{SpaceForAll, SpaceForDeletions, NoSpace, true, "a"},
		{SpaceForAll, SpaceForDeletions, SpaceUnknown, true, "a"},
		{SpaceForAll, SpaceUnknown, SpaceUnknown, false, "a"},
		{NoSpace, SpaceForDeletions, NoSpace, true, "b"},
		{NoSpace, NoSpace, SpaceUnknown, true, "a"},
	} {
		voters := Reports{"a": {Space: c.a}, "b": {Space: c.b}, "c": {Space: c.c}}
		best := voters.MostSpace("a")
		if full := voters.MajorityFull(); full != c.full || (best != c.best && (c.best != "another" || best == "a")) {
			t.Errorf("%v: full %v, most space on %s", voters, full, best)
		}
	}
}

func TestWhichVoterReplacesASlowLeader(t *testing.T) {
	const ms, commit = time.Millisecond, 7
	for name, c := range map[string]struct {
		took time.Duration
		c    Report
		want raft.ServerID
	}{
		"the fastest":           {200 * ms, Report{Latency: ms, LastIndex: commit}, "c"},
		"c is little faster":    {200 * ms, Report{Latency: 50 * ms, LastIndex: commit}, "a"},
		"c is slow, too":        {3000 * ms, Report{Latency: 300 * ms, LastIndex: commit}, "a"},
		"c is down":             {200 * ms, Report{Space: SpaceUnknown}, "a"},
		"c has an old sample":   {200 * ms, Report{Latency: ms, LastIndex: commit - 1}, "a"},
		"c has no free space":   {200 * ms, Report{Latency: ms, LastIndex: commit, Space: NoSpace}, "a"},
		"c has less free space": {200 * ms, Report{Latency: ms, LastIndex: commit, Space: SpaceForDeletions}, "b"},
		"c has resigned":        {200 * ms, Report{Latency: ms, LastIndex: commit, Resigned: true}, "b"},
	} {
		voters := Reports{
			"a": {Latency: c.took, LastIndex: commit},
			"b": {Latency: 2 * ms, LastIndex: commit},
			"c": c.c,
		}
		require.Equal(t, c.want, voters.FasterVoter("a", c.took, commit), name)
	}
}

func TestWhenADiskIsSlow(t *testing.T) {
	for name, c := range map[string]struct {
		ms    []int
		bytes int
		slow  bool
	}{
		"three long appends": {ms: []int{2, 3000, 1000, 2000}, slow: true},
		"200 ms for 5 s":     {ms: slices.Repeat([]int{200}, 25), slow: true},
		"200 ms for 4 s":     {ms: slices.Repeat([]int{200}, 20)},
		"a spike":            {ms: []int{2, 4000, 4000}},
		"a busy processor":   {ms: slices.Repeat([]int{20, 400, 150, 300}, 20)},
		"large batches":      {ms: slices.Repeat([]int{1000}, 20), bytes: 32 << 20},
		"it has recovered":   {ms: []int{3000, 3000, 3000, 2}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			var d Latency
			require.Equal(t, slowAppend, d.Longest())
			for _, ms := range c.ms {
				took := time.Duration(ms) * time.Millisecond
				time.Sleep(took)
				d.Observe(c.bytes, took)
			}
			require.Equal(t, c.slow, d.Err() != nil)
			time.Sleep(slowExpiry)
			require.NoError(t, d.Err())
		})
	}
}
