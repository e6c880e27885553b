package raftstore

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
		a, b, c spaceLevel
		full    bool
		best    raft.ServerID
	}{
		{spaceForAll, spaceForAll, spaceForAll, false, "a"},
		{spaceForAll, noSpace, spaceForAll, false, "a"},
		{spaceForDeletions, spaceForAll, spaceForAll, false, "another"},
		{spaceForAll, spaceForDeletions, noSpace, true, "a"},
		{spaceForAll, spaceForDeletions, spaceUnknown, true, "a"},
		{spaceForAll, spaceUnknown, spaceUnknown, false, "a"},
		{noSpace, spaceForDeletions, noSpace, true, "b"},
		{noSpace, noSpace, spaceUnknown, true, "a"},
	} {
		voters := diskReports{"a": {Space: c.a}, "b": {Space: c.b}, "c": {Space: c.c}}
		best := mostSpace(voters, "a")
		if full := majorityFull(voters); full != c.full || (best != c.best && (c.best != "another" || best == "a")) {
			t.Errorf("%v: full %v, most space on %s", voters, full, best)
		}
	}
}

func TestWhichVoterReplacesASlowLeader(t *testing.T) {
	const ms, commit = time.Millisecond, 7
	for name, c := range map[string]struct {
		took time.Duration
		c    diskReport
		want raft.ServerID
	}{
		"the fastest":           {200 * ms, diskReport{Latency: ms, LastIndex: commit}, "c"},
		"c is little faster":    {200 * ms, diskReport{Latency: 50 * ms, LastIndex: commit}, "a"},
		"c is slow, too":        {3000 * ms, diskReport{Latency: 300 * ms, LastIndex: commit}, "a"},
		"c is down":             {200 * ms, diskReport{Space: spaceUnknown}, "a"},
		"c has an old sample":   {200 * ms, diskReport{Latency: ms, LastIndex: commit - 1}, "a"},
		"c has no free space":   {200 * ms, diskReport{Latency: ms, LastIndex: commit, Space: noSpace}, "a"},
		"c has less free space": {200 * ms, diskReport{Latency: ms, LastIndex: commit, Space: spaceForDeletions}, "b"},
		"c has resigned":        {200 * ms, diskReport{Latency: ms, LastIndex: commit, Resigned: true}, "b"},
	} {
		voters := diskReports{
			"a": {Latency: c.took, LastIndex: commit},
			"b": {Latency: 2 * ms, LastIndex: commit},
			"c": c.c,
		}
		require.Equal(t, c.want, fasterVoter(voters, "a", c.took, commit), name)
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
			var d diskLatency
			require.Equal(t, slowAppend, d.longest())
			for _, ms := range c.ms {
				took := time.Duration(ms) * time.Millisecond
				time.Sleep(took)
				d.observe(c.bytes, took)
			}
			require.Equal(t, c.slow, d.err() != nil)
			time.Sleep(slowExpiry)
			require.NoError(t, d.err())
		})
	}
}

func TestBothLimitsOfADiskHaveAHysteresis(t *testing.T) {
	d := &diskWatch{minFree: 400, reserve: 100}
	level := spaceForAll
	for _, step := range []struct {
		free int64
		want spaceLevel
	}{
		{400, spaceForAll}, {399, spaceForDeletions}, {100, spaceForDeletions}, {99, noSpace},
		{124, noSpace}, {125, spaceForDeletions}, {499, spaceForDeletions}, {500, spaceForAll},
		{0, noSpace}, {499, spaceForDeletions},
	} {
		level = d.levelOf(step.free, level)
		if level != step.want {
			t.Fatalf("with %d free bytes the space is %q, want %q", step.free, level, step.want)
		}
	}
}
