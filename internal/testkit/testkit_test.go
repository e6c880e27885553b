package testkit

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// recorder is a test that records its failure.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Errorf(format string, args ...any) { r.failure += fmt.Sprintf(format, args...) }
func (r *recorder) Fatalf(format string, args ...any) { r.Errorf(format, args...); runtime.Goexit() }
func (r *recorder) Fatal(args ...any)                 { r.Fatalf("%s", fmt.Sprint(args...)) }

// failure returns the message with which fn fails, or "".
func failure(t testing.TB, fn func(r *recorder)) string {
	t.Helper()
	r := &recorder{TB: t}
	var wg sync.WaitGroup
	wg.Go(func() { fn(r) })
	wg.Wait()
	return r.failure
}

func TestPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, broken := time.Now(), errors.New("broken")
		assert.Equal(t, broken, Poll(time.Hour, func() error { return Permanent(broken) }))
		assert.Zero(t, time.Since(start))

		Until(t, "a second", func() bool { return time.Since(start) > time.Second })
		assert.WithinDuration(t, start.Add(time.Second), time.Now(), maxInterval)
		assert.Equal(t, "waiting for a repair: timed out after 1m0s: broken", failure(t, func(r *recorder) {
			Eventually(r, "a repair", func() error { return broken })
		}))

		start = time.Now()
		holdsForAMinute := func() error {
			if time.Since(start) > time.Minute {
				return broken
			}
			return nil
		}
		Consistently(t, time.Second, holdsForAMinute)
		assert.Equal(t, "broken", failure(t, func(r *recorder) { Consistently(r, time.Minute, holdsForAMinute) }))
	})
}

func TestOnlyABenchmarkChecksBounds(t *testing.T) {
	AtMost(t, "a figure", 3, 2)
	AtLeast(t, "a figure", 1, 2)

	fails := func(bound func(testing.TB, string, int, int), got, limit int) (failed bool) {
		testing.Benchmark(func(b *testing.B) {
			b.Helper()
			bound(b, "a figure", got, limit)
			failed = b.Failed()
			b.SkipNow() // one round is enough
		})
		return failed
	}
	assert.False(t, fails(AtMost, 2, 2))
	assert.True(t, fails(AtMost, 3, 2))
	assert.False(t, fails(AtLeast, 2, 2))
	assert.True(t, fails(AtLeast, 1, 2))
}

func TestALeakedGoroutineIsFound(t *testing.T) {
	stop := make(chan struct{})
	go func() { <-stop }()
	assert.ErrorContains(t, findLeaks(0), "TestALeakedGoroutineIsFound")
	close(stop)
	assert.NoError(t, findLeaks(Timeout))
}
