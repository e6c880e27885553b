package compare

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
)

// latencyRow is a kind of request.
type latencyRow struct {
	kind     loadgen.Kind
	follower bool
}

var latencyRows = []latencyRow{{loadgen.Put, false}, {loadgen.Put, true}, {loadgen.Get, false}, {loadgen.Get, true}}

func (row latencyRow) String() string {
	if row.follower {
		return row.kind.String() + " at a follower"
	}
	return row.kind.String() + " at the leader"
}

// limit returns the time of a server that only makes the round trips and the sync. The leader needs
// a round trip to a majority, and a follower one more to the leader. A get among three members is
// the exception, because the follower and the leader are a majority.
func (row latencyRow) limit(d delays, members int) time.Duration {
	limit := d.roundTrip
	if row.kind == loadgen.Put {
		limit += d.sync
	}
	if row.follower && (row.kind == loadgen.Put || members > 3) {
		limit += d.roundTrip
	}
	return limit
}

// quantiles describe a list of times.
type quantiles struct{ median, p99 time.Duration }

// quantilesOf sorts times, which must not be empty. The p99 of up to 100 times is the longest.
func quantilesOf(times []time.Duration) quantiles {
	slices.Sort(times)
	return quantiles{median: times[len(times)/2], p99: times[len(times)*99/100]}
}

// latencyResult is one measurement of a latencyCase.
type latencyResult struct {
	rows map[latencyRow]quantiles
	// late is how long after their time the calls have started. The rows include that.
	late quantiles
	// cpu is the share of a processor that all members use together.
	cpu float64
	// syncsPerPut is the mean of the members.
	syncsPerPut float64
}

func (r latencyResult) String() string {
	var b strings.Builder
	for _, row := range latencyRows {
		fmt.Fprintf(&b, " %s %.1f/%.1f,", row, millis(r.rows[row].median), millis(r.rows[row].p99))
	}
	fmt.Fprintf(&b, " %.0f %% CPU, %.2f syncs a put", 100*r.cpu, r.syncsPerPut)
	return b.String()
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// summarize returns the times of the calls after the warm-up. It fails if any call has failed.
func summarize(calls []openCall, warmup time.Duration) (latencyResult, error) {
	took := map[latencyRow][]time.Duration{}
	var late []time.Duration
	var failures []error
	for _, call := range calls {
		row := latencyRow{call.op.Kind, call.member > 0}
		if call.err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", row, call.err))
		}
		if call.at >= warmup {
			took[row] = append(took[row], call.took)
			late = append(late, call.late)
		}
	}
	if len(failures) > 0 {
		return latencyResult{}, fmt.Errorf("%d of %d calls have failed, first a %w",
			len(failures), len(calls), failures[0])
	}
	result := latencyResult{rows: map[latencyRow]quantiles{}}
	for _, row := range latencyRows {
		if len(took[row]) == 0 {
			return latencyResult{}, fmt.Errorf("there was no %s: raise -duration", row)
		}
		result.rows[row] = quantilesOf(took[row])
	}
	result.late = quantilesOf(late)
	return result, nil
}

func countPuts(calls []openCall) (puts int) {
	for _, call := range calls {
		if call.op.Kind == loadgen.Put {
			puts++
		}
	}
	return puts
}

// checkMinimum returns an error if a median is shorter than the configured delays allow.
func (r latencyResult) checkMinimum(configured delays, members int) error {
	for _, row := range latencyRows {
		minimum := row.limit(configured, members)
		if r.rows[row].median < minimum {
			return fmt.Errorf("a %s took %s, but its delays alone take %s: find the message or sync that evades them",
				row, r.rows[row].median, minimum)
		}
	}
	return nil
}
