package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/fair"
)

func TestTenantsShareTheBytesOfABatch(t *testing.T) {
	b := backlog{limit: 500, maxLimit: 500}
	large := make([]byte, 512<<10)
	for range 20 {
		b.add(&proposal{data: large, tenant: fair.Tenant{Group: "flooder"}})
	}
	for range 100 {
		b.add(&proposal{data: large[:50], tenant: fair.Tenant{Group: "fleet"}})
	}
	require.Len(t, b.takeBatch(load{}), 100+2)
	require.Len(t, b.takeBatch(load{}), 2)
}

func TestWhenABatchFollowsOthers(t *testing.T) {
	for name, tc := range map[string]struct {
		limit, waiting int
		inFlight       load
		want           int // 0 = it waits
	}{
		"all fit":                  {100, 10, load{proposals: 90}, 10},
		"one too many":             {100, 11, load{proposals: 90}, 0},
		"half of the limit":        {100, 200, load{proposals: 50}, 50},
		"less than half":           {100, 200, load{proposals: 51}, 0},
		"a limit of one":           {1, 1, load{proposals: 1}, 0},
		"the limit has fallen":     {16, 1, load{proposals: 90}, 0},
		"below the bound of bytes": {100, 10, load{proposals: 1, bytes: 4<<20 - 1}, 10},
		"at the bound of bytes":    {100, 10, load{proposals: 1, bytes: 4 << 20}, 0},
	} {
		b := backlog{limit: tc.limit}
		for range tc.waiting {
			b.add(new(proposal))
		}
		require.Equal(t, tc.want > 0, b.mayFollow(tc.inFlight), name)
		if tc.want > 0 {
			require.Len(t, b.takeBatch(tc.inFlight), tc.want, name)
		}
	}
}

func TestSlowBatchesShrink(t *testing.T) {
	b := backlog{limit: 500, maxLimit: 500}
	for _, step := range []struct {
		size int
		took time.Duration
		want int
	}{
		{500, 10 * batchApplyTime, 50},
		{50, batchApplyTime, 50},
		{50, time.Minute, minBatch},
		{1, time.Millisecond, minBatch}, // says nothing about a full batch
		{minBatch, time.Millisecond, 2 * minBatch},
	} {
		b.applied(step.size, step.took)
		require.Equal(t, step.want, b.limit, step)
	}
}

func TestCoalescer(t *testing.T) {
	const ms = time.Millisecond
	tests := []struct {
		name          string
		size, waiting int
		took, wait    time.Duration
		target        int
	}{
		{"who is alone does not wait", 1, 0, 2 * ms, 0, 0},
		{"of two, one waits for the other", 1, 1, 2 * ms, 2 * ms, 2},
		{"two halves become one", 8, 8, 3 * ms, 3 * ms, 14},
		{"many clients get more time", 32, 32, 3 * ms, 6 * ms, 56},
		{"when most are there already they go", 4, 30, 3 * ms, 0, 0},
		{"a large batch is large enough", 100, 64, 3 * ms, 0, 0},
		{"but not one that a few are left over from", 200, 6, 3 * ms, 6 * ms, largeBatch},
		{"a batch that took long is not waited for as long", 15, 1, time.Minute, longestWait, 14},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var g coalescer
			if wait := g.completed(tt.size, tt.waiting, tt.took); wait != tt.wait || g.target != tt.target {
				t.Errorf("wait %v for %d, want %v for %d", wait, g.target, tt.wait, tt.target)
			}
			if tt.target > 0 && (g.enough(tt.target-1) || !g.enough(tt.target)) {
				t.Errorf("not enough at its target, or before")
			}
			if tt.wait == 0 && !g.enough(0) {
				t.Error("what does not wait is not let through")
			}
		})
	}
}

// For writers that do not come back in time, the proposal queue waits less and less often.
func TestWaitsThatAreInVainStop(t *testing.T) {
	var g coalescer
	waits := func(batches int) (n int) {
		for range batches {
			if g.completed(10, 5, time.Millisecond) > 0 {
				n++
				g.sent(false)
			} else {
				g.sent(true)
			}
		}
		return n
	}
	if n := waits(1000); n > 25 {
		t.Errorf("waited in vain %d times in 1,000 batches", n)
	}
	for g.completed(10, 5, time.Millisecond) == 0 {
		g.sent(true)
	}
	g.sent(true) // in time
	if n := waits(3); n != 2 {
		t.Errorf("after writers came back in time: %d waits in 3 batches, want 2", n)
	}
}
