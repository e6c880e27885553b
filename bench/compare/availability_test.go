package compare

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// impactOfOutage measures a fault of 12 s. A call that starts during its first d times out.
func impactOfOutage(t *testing.T, d time.Duration) impact {
	t.Helper()
	begin := time.Now().Add(time.Second + callInterval/2)
	end := begin.Add(12 * time.Second)
	ctx, cancel := context.WithDeadline(t.Context(), end)
	defer cancel()
	calls := callSteadily(ctx, func() error {
		elapsed := time.Since(begin)
		if elapsed < 0 || elapsed > d {
			return nil
		}
		sleep.For(ctx, callTimeout)
		return context.DeadlineExceeded
	})
	m, err := impactOf([][]callRecord{calls}, begin, end)
	require.NoError(t, err)
	return m
}

func TestAHangingCallDoesNotDelayLaterCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := impactOfOutage(t, time.Second)
		require.Equal(t, " **1.02 s** | 0 | 50 of 350 | 0 of 0 |", impactCells([]impact{m}))
	})
}

func TestAnOutageThatOutlastsTheMeasurementIsMarked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := impactOfOutage(t, time.Hour)
		require.Equal(t, " **over 12.01 s** | 0 | 350 of 350 | 0 of 0 |", impactCells([]impact{m}))
	})
}

func TestAClientMustHaveWrittenBeforeTheFault(t *testing.T) {
	begin := time.Now()
	late := callRecord{start: begin, end: begin.Add(time.Second)}
	_, err := impactOf([][]callRecord{{late}}, begin, begin.Add(time.Minute))
	require.ErrorContains(t, err, "no successful write")
}

func TestTheTableHasTheMedianOfTheWorstClients(t *testing.T) {
	var all []impact
	for _, worst := range []time.Duration{4 * time.Second, time.Second, 2 * time.Second} {
		waits := []waitTime{{Duration: time.Millisecond}, {Duration: worst}}
		all = append(all, impact{waits: waits, elections: 1, calls: 10, failedCalls: 2, locks: 2, lostLocks: 1})
	}
	require.Equal(t, " **2.00 s** (1.00 s to 4.00 s) | 3 | 6 of 30 | 3 of 6 |", impactCells(all))
}
