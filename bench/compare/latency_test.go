package compare

import (
	"context"
	"encoding/xml"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/bench/loadgen"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestTheScheduleHasItsRatesAndRandomPauses(t *testing.T) {
	cfg := &config{keys: 10, valueSize: 4}
	calls := cfg.schedule(1, 1000, 10*time.Second, make([]byte, 100))
	require.InEpsilon(t, 10_000, countPuts(calls), 0.05)
	require.InEpsilon(t, 2000, len(calls)-countPuts(calls), 0.1)
	var pauses []time.Duration
	for i := range calls[1:] {
		pauses = append(pauses, calls[i+1].at-calls[i].at)
	}
	// The p99 of an exponential distribution is 4.6 times its mean.
	require.InEpsilon(t, 4.6/1200, quantilesOf(pauses).p99.Seconds(), 0.1)
}

// slowClient takes a second for each call.
type slowClient struct {
	Target
	calls int
}

func (c *slowClient) NewWorker(context.Context, int) (loadgen.Worker, error) { return c, nil }
func (c *slowClient) Close() error                                           { return nil }

func (c *slowClient) Do(ctx context.Context, _ *loadgen.Op) error {
	c.calls++
	return sleep.For(ctx, time.Second)
}

func TestACallWaitsForNoOtherAndCountsFromWhenItWasDue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const late = 3 * time.Millisecond
		first, second := &slowClient{}, &slowClient{}
		calls := []openCall{{at: 10 * time.Millisecond}, {at: 20 * time.Millisecond}}
		oversleep := func(due time.Time) { time.Sleep(time.Until(due) + late) }
		require.NoError(t, openLoad{{first, second}}.send(t.Context(), calls, oversleep))
		for _, call := range calls {
			require.Equal(t, late, call.late)
			require.Equal(t, time.Second+late, call.took)
		}
		require.Equal(t, 1, second.calls, "the clients take turns")
	})
}

// callsOfEachRow returns one call for each of latencyRows, with these times in milliseconds.
func callsOfEachRow(at time.Duration, took ...time.Duration) (calls []openCall) {
	for i, row := range latencyRows {
		call := openCall{at: at, op: loadgen.Op{Kind: row.kind}, took: took[i] * time.Millisecond}
		if row.follower {
			call.member = 2
		}
		calls = append(calls, call)
	}
	return calls
}

func resultOf(t *testing.T, took ...time.Duration) latencyResult {
	t.Helper()
	result, err := summarize(callsOfEachRow(0, took...), 0)
	require.NoError(t, err)
	return result
}

func TestTheWarmupCountsOnlyIfACallFails(t *testing.T) {
	calls := append(callsOfEachRow(0, 9, 9, 9, 9), callsOfEachRow(time.Second, 1, 2, 3, 4)...)
	result, err := summarize(calls, time.Second)
	require.NoError(t, err)
	require.Equal(t, resultOf(t, 1, 2, 3, 4), result)

	calls[1].err = errors.New("refused")
	_, err = summarize(calls, time.Second)
	require.EqualError(t, err, "1 of 8 calls have failed, first a put at a follower: refused")
}

func TestAMedianBelowItsDelaysIsAnError(t *testing.T) {
	d := delays{roundTrip: 40 * time.Millisecond, sync: 2 * time.Millisecond}
	require.NoError(t, resultOf(t, 42, 82, 40, 40).checkMinimum(d, 3))
	require.ErrorContains(t, resultOf(t, 41, 82, 40, 40).checkMinimum(d, 3), "put at the leader")
	require.ErrorContains(t, resultOf(t, 42, 81, 40, 40).checkMinimum(d, 3), "put at a follower")
	require.ErrorContains(t, resultOf(t, 42, 82, 39, 40).checkMinimum(d, 3), "get at the leader")
	require.ErrorContains(t, resultOf(t, 42, 82, 40, 79).checkMinimum(d, 5), "get at a follower")
}

func TestEachMemberMustPassBothDelays(t *testing.T) {
	before := []delayCount{{syncs: 5, bytes: 100}, {syncs: 5, bytes: 100}}
	syncs, err := checkDelayed(before, []delayCount{{syncs: 6, bytes: 101}, {syncs: 7, bytes: 101}})
	require.NoError(t, err)
	require.Equal(t, 3, syncs)
	_, err = checkDelayed(before, []delayCount{{syncs: 6, bytes: 101}, {syncs: 5, bytes: 101}})
	require.ErrorContains(t, err, "no sync of member 2")
	_, err = checkDelayed(before, []delayCount{{syncs: 6, bytes: 101}, {syncs: 6, bytes: 100}})
	require.ErrorContains(t, err, "proxy of member 2")
}

func TestTheReportOfLatencyHasMediansRatiosAndTheLimit(t *testing.T) {
	const roundTrip = 2 * time.Millisecond
	r, err := parseLatency([]string{"-round-trips", "2ms", "-rates", "10,200"})
	require.NoError(t, err)
	r.delays[roundTrip] = []delays{{roundTrip: 2100 * time.Microsecond, sync: 2300 * time.Microsecond}}
	r.results = map[latencyCase][]latencyResult{
		{"konsul", roundTrip, 10}:  {resultOf(t, 5, 30, 3, 3), resultOf(t, 5, 7, 3, 3), resultOf(t, 5, 8, 3, 3)},
		{"etcd", roundTrip, 10}:    {resultOf(t, 5, 10, 3, 3)},
		{"konsul", roundTrip, 200}: {resultOf(t, 5, 9, 3, 3)},
	}
	var b strings.Builder
	r.report(&b)
	require.Contains(t, b.String(), "| 10 | put at a follower | 8.0 | 8.0 | 10.0 | 10.0 | **0.80** | 0.80 | 6.5 |\n")
	require.Contains(t, b.String(), "| 200 | put at a follower | 9.0 | 9.0 | | | | | 6.5 |\n")

	svg := r.plot()
	require.NoError(t, xml.Unmarshal(svg, new(struct{})))
	require.Regexp(t, `height="83".*>8.0<.*\n.*height="104".*>10<`, string(svg), "the bars are to scale")
}
