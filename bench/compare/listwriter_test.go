package compare

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/bench/loadgen"
)

// slowStore is a target whose writes take a fixed time.
type slowStore struct {
	latency time.Duration
	failure error

	mu        sync.Mutex
	exists    map[uint64]bool
	deletions int
}

func (s *slowStore) NewWorker(context.Context, int) (loadgen.Worker, error) { return s, nil }
func (s *slowStore) Close() error                                           { return nil }

func (s *slowStore) Do(_ context.Context, op *loadgen.Op) error {
	time.Sleep(s.latency)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exists[op.Key] = op.Kind == loadgen.Put
	if op.Kind == loadgen.Delete {
		s.deletions++
	}
	return s.failure
}

// writeFor runs the writer of a workload for ten seconds, and returns its rate.
func writeFor(t *testing.T, name string, s *slowStore) (rate float64, err error) {
	t.Helper()
	s.exists = map[uint64]bool{}
	synctest.Test(t, func(t *testing.T) {
		var done atomic.Int64
		achieved := rateFromNow(&done)
		stop := workloads[name].writer.start(t.Context(), s, workloads[name].own, &done)
		time.Sleep(10 * time.Second)
		rate, err = achieved(), stop()
	})
	return rate, err
}

func TestTheWriterKeepsItsRateAndLeavesAllKeys(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]struct{ rate, deletions float64 }{
		"list-written": {200, 0}, "list-churn": {200, 500}, "list-flooded": {2000, 0},
	} {
		s := &slowStore{latency: 50 * time.Millisecond}
		rate, err := writeFor(t, name, s)
		require.NoError(t, err)
		require.InEpsilon(t, want.rate, rate, 0.01, name)
		require.InDelta(t, want.deletions, s.deletions, want.deletions/20, name)
		require.Len(t, s.exists, loadgen.ListSize, name)
		for key := range uint64(loadgen.ListSize) {
			require.True(t, s.exists[workloads[name].own.first+key], name)
		}
	}
}

func TestAWriterThatFailsOrFallsBehindIsReported(t *testing.T) {
	t.Parallel()
	refused := errors.New("refused")
	_, err := writeFor(t, "list-written", &slowStore{failure: refused})
	require.ErrorIs(t, err, refused)

	rate, err := writeFor(t, "list-written", &slowStore{latency: time.Second})
	require.NoError(t, err)
	var b strings.Builder
	missedWrites(&b, []measurement{{Workload: "list"}, {Workload: "list-written", WritesPerSec: 199}})
	require.Empty(t, b.String())
	missedWrites(&b, []measurement{{System: "etcd", Workload: "list-written", Repetition: 2, WritesPerSec: rate}})
	require.Contains(t, b.String(), "missed its rate** in list-written, repetition 2, on `etcd`")
}
