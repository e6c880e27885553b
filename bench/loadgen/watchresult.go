package loadgen

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// WatchResult is the result of the watchers of the watch workload. An event is a counted write
// at one watcher, so without failures there are Watchers times as many events as requests.
// Errors are also counted in the warm-up.
type WatchResult struct {
	Watchers int   `json:"watchers"`
	Writers  int   `json:"writers"`
	Events   int64 `json:"events"`
	// EventsPerSec is the rate from the end of the warm-up to the last event.
	EventsPerSec float64 `json:"events_per_s"`
	// Delivery is the time from just before a write is sent (not from its acknowledgement,
	// which may arrive later than the event) until a watcher has the event.
	Delivery Latency `json:"delivery_us"`
	// Missing counts acknowledged writes that a watcher never received, Duplicates events
	// received again, and OutOfOrder events received after a later write. All are 0 unless
	// something is broken.
	Missing    int64 `json:"missing"`
	Duplicates int64 `json:"duplicates"`
	OutOfOrder int64 `json:"out_of_order"`
	// Ended is the number of watchers that ended with an error.
	Ended int64 `json:"ended"`
	// Resets (the data was replaced) and Compactions (the history no longer reaches back far
	// enough, possibly because the watcher is too slow) count watches that had to start again,
	// and Skipped the events lost by that.
	Resets      int64 `json:"resets"`
	Compactions int64 `json:"compactions"`
	Skipped     int64 `json:"skipped"`
	// Disconnects counts lost connections and failed attempts to resume them.
	Disconnects int64 `json:"disconnects"`
	// Foreign counts events of changes to the keys by other clients.
	Foreign int64 `json:"foreign"`
	// Interrupted is set if the run ended before all events had time to arrive. Events missing
	// at the end are then not counted.
	Interrupted bool `json:"interrupted"`

	lastError string
}

// Err describes the faults. It is nil if each watcher received each write once and in order.
func (w *WatchResult) Err() error {
	var wrong []string
	if w.Missing+w.Duplicates+w.OutOfOrder > 0 {
		wrong = append(wrong, fmt.Sprintf("events: %d missing, %d duplicates, %d out of order",
			w.Missing, w.Duplicates, w.OutOfOrder))
	}
	if w.Ended > 0 {
		wrong = append(wrong, fmt.Sprintf("%d of %d watchers ended early", w.Ended, w.Watchers))
	}
	if len(wrong) == 0 {
		return nil
	}
	if w.lastError != "" {
		wrong = append(wrong, w.lastError)
	}
	return errors.New(strings.Join(wrong, "; "))
}

// result returns the result after all writers and watchers have ended.
func (a *audience) result(r *run) *WatchResult {
	out := &WatchResult{Watchers: len(a.watchers), Writers: len(a.writers)}
	if a.lastErr != nil {
		out.lastError = a.lastErr.Error()
	}
	all := newHistogram()
	last := time.Duration(0)
	overflow := time.Duration(0)
	for _, w := range a.watchers {
		t := w.tally
		all.Merge(t.delivery)
		last = max(last, t.last)
		overflow = max(overflow, t.overflow)
		complete := w.ended || !a.interrupted
		v := t.judge(a.writers, complete)
		out.Interrupted = out.Interrupted || !complete
		out.Events += t.events
		out.Missing += v.missing
		out.OutOfOrder += v.outOfOrder
		out.Skipped += v.skipped
		out.Duplicates += t.duplicates
		out.Foreign += t.foreign
		out.Resets += w.resets
		out.Compactions += w.compactions
		out.Disconnects += w.disconnects
		if w.err != nil {
			out.Ended++
			out.lastError = w.err.Error()
		}
	}
	out.Delivery = latencyOf(all)
	if overflow > 0 {
		out.Delivery.Max = overflow.Microseconds()
	}
	begin := r.base.Sub(a.epoch) + r.cfg.Warmup
	out.EventsPerSec = perSecond(out.Events, (last - begin).Seconds())
	return out
}
