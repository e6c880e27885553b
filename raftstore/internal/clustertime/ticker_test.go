package clustertime

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestWhenTicksAreProposed(t *testing.T) {
	const ms = int64(time.Millisecond)
	for name, tc := range map[string]struct{ deadlines, ticks []int64 }{ // in milliseconds
		"no deadline":               {nil, nil},
		"at the deadline":           {[]int64{300}, []int64{300}},
		"each second before it":     {[]int64{2500}, []int64{1000, 2000, 2500}},
		"close deadlines share one": {[]int64{300, 310, 320}, []int64{300, 400}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			clock := &Clock{State: state{}, Now: time.Now}
			clock.begin(1, 0)
			clock.Applied(entryOf(1))
			var ticks []int64
			NewTicker(TickerOptions{
				Clock: clock,
				NextDeadline: func() (int64, bool) {
					if len(tc.deadlines) == 0 {
						return 0, false
					}
					return tc.deadlines[0] * ms, true
				},
				Propose: func(term uint64, _ int64) (bool, error) {
					now, _ := clock.At(term)
					ticks = append(ticks, now/ms)
					tc.deadlines = slices.DeleteFunc(tc.deadlines, func(d int64) bool { return d*ms <= now })
					time.Sleep(50 * time.Millisecond) // the commit must not delay the next tick
					clock.Applied(entryOf(term))
					return false, nil
				},
				IsLeader:      func() bool { return true },
				ReadyTerm:     func() uint64 { return 1 },
				Leads:         func(uint64) bool { return true },
				LeaderChanges: func() <-chan struct{} { return nil },
				Stop:          ctx.Done(),
			}).Run()
			require.Equal(t, tc.ticks, ticks)
		})
	}
}

func TestRetryPauseIsBounded(t *testing.T) {
	last := time.Duration(0)
	for failures := 1; failures < 100; failures++ {
		p := retryPause(failures)
		if p < last || p > tickRetryMax || p < tickRetry {
			t.Fatalf("pause %s after %d failures", p, failures)
		}
		last = p
	}
}
