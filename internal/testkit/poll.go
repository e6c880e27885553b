package testkit

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// Timeout ends a test that hangs. It is not a bound on speed: a correct program stays far below it
// on a busy machine and under the race detector.
const Timeout = time.Minute

// Context returns a context that ends after Timeout or with the test.
func Context(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

const minInterval, maxInterval = time.Millisecond, 25 * time.Millisecond

type permanent struct{ error }

// Permanent wraps an error so that Poll returns it at once.
func Permanent(err error) error { return permanent{err} }

// Poll calls fn on the calling goroutine until it returns nil. After the timeout it returns the
// last error. It also works inside a synctest bubble.
func Poll(timeout time.Duration, fn func() error) error {
	deadline := time.Now().Add(timeout)
	intervals := sleep.Backoff{First: minInterval, Limit: maxInterval}
	for {
		last := time.Now().After(deadline)
		err := fn()
		if err == nil {
			return nil
		}
		if p, ok := errors.AsType[permanent](err); ok {
			return p.error
		}
		if last {
			return fmt.Errorf("timed out after %s: %w", timeout, err)
		}
		time.Sleep(intervals.Next())
	}
}

// Eventually polls until fn returns nil, and ends the test after Timeout. The message of the
// failure is "waiting for " + event.
func Eventually(t testing.TB, event string, fn func() error) {
	t.Helper()
	if err := Poll(Timeout, fn); err != nil {
		t.Fatalf("waiting for %s: %v", event, err)
	}
}

// Until is Eventually for a condition without an error.
func Until(t testing.TB, event string, cond func() bool) {
	t.Helper()
	Eventually(t, event, func() error {
		if !cond() {
			return errors.New("the condition is false")
		}
		return nil
	})
}

// Consistently polls fn for the duration d, and ends the test at its first error.
func Consistently(t testing.TB, d time.Duration, fn func() error) {
	t.Helper()
	_ = Poll(d, func() error {
		t.Helper()
		if err := fn(); err != nil {
			t.Fatal(err)
		}
		return errors.New("the condition still holds")
	})
}
