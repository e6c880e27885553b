//go:build e2e && linux

package cli_test

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// TestBenchOfBatchesAndWatches checks the JSON output, an interrupted run, and the exit code if an
// event is lost.
func TestBenchOfBatchesAndWatches(t *testing.T) {
	t.Parallel()
	address := harness.Start(t, inMemory).Nodes[0].HTTP
	type result struct {
		Requests   int64   `json:"requests"`
		OpsPerSec  float64 `json:"ops_per_s"`
		BatchSize  int     `json:"batch_size"`
		KeysPerSec float64 `json:"keys_per_s"`
		Watch      *struct {
			Watchers     int                `json:"watchers"`
			Events       int64              `json:"events"`
			EventsPerSec float64            `json:"events_per_s"`
			Delivery     map[string]float64 `json:"delivery_us"`
			Missing      *int64             `json:"missing"`
			Duplicates   *int64             `json:"duplicates"`
			OutOfOrder   *int64             `json:"out_of_order"`
			Interrupted  bool               `json:"interrupted"`
		} `json:"watch"`
	}
	type outcome struct {
		code           int
		stdout, stderr string
	}
	bench := func(ctx context.Context, args ...string) (r result, o outcome) {
		t.Helper()
		args = append([]string{"bench", "--json", "--warmup", "0s", "--http-addr", address}, args...)
		cmd := exec.CommandContext(ctx, harness.Binary(t, harness.Plain), args...)
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		cmd.WaitDelay = testkit.Timeout
		var stderr strings.Builder
		cmd.Stderr = &stderr
		stdout, _ := cmd.Output() // the caller checks the exit status
		o = outcome{cmd.ProcessState.ExitCode(), string(stdout), stderr.String()}
		if err := json.Unmarshal([]byte(o.stdout), &r); err != nil {
			t.Fatalf("%v: %+v", err, o)
		}
		return r, o
	}
	r, o := bench(t.Context(), "--workload", "batch", "--batch-size", "20", "--requests", "50")
	if o.code != 0 || r.Requests != 50 || r.BatchSize != 20 || r.KeysPerSec < 19.9*r.OpsPerSec || r.Watch != nil {
		t.Errorf("%+v", o)
	}
	watch := []string{"--workload", "watch", "--clients", "4", "--writers", "1"}
	r, o = bench(t.Context(), append(watch, "--requests", "100")...)
	if w := r.Watch; o.code != 0 || w.Watchers != 4 || w.Events != 400 || w.EventsPerSec <= 0 ||
		w.Delivery["p99"] == 0 ||
		w.Missing == nil || w.Duplicates == nil || w.OutOfOrder == nil || w.Interrupted {
		t.Errorf("%+v", o)
	}
	ctx, cancel := context.WithCancel(testkit.Context(t))
	defer cancel()
	var frames atomic.Int64
	interrupting := harness.EventProxy(t, address, func(frame string) (string, bool) {
		if frames.Add(1) == 400 {
			cancel()
		}
		return frame, true
	})
	r, o = bench(ctx, append(watch, "--duration", "1h", "--http-addr", interrupting)...)
	if o.code != 0 || !r.Watch.Interrupted || r.Watch.Events == 0 {
		t.Errorf("%+v", o)
	}
	var events atomic.Int64
	lossy := harness.EventProxy(t, address, func(frame string) (string, bool) {
		if strings.Contains(frame, "event: put") && events.Add(1) == 50 {
			frame = ": nothing\n\n"
		}
		return frame, true
	})
	r, o = bench(t.Context(), append(watch, "--requests", "100", "--http-addr", lossy)...)
	if o.code != 1 || r.Watch.Events != 399 || *r.Watch.Missing != 1 ||
		!strings.Contains(o.stderr, "bench: events: 1 missing, 0 duplicates, 0 out of order") {
		t.Errorf("%+v", o)
	}
}
