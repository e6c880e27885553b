// Package bubble runs whole nodes and clusters in a testing/synctest bubble, on a network in
// memory.
//
// The clock of a bubble advances only while all its goroutines wait. Computing and disk I/O take no
// time, so a busy machine causes no timeout and no election, and a bound on a duration is exact.
//
// Three things stop the clock, and the test hangs: a wait for a real socket, a loop that never
// waits, and a wait for a sync.Mutex whose holder waits for a timer.
package bubble

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// Test runs f in a bubble, in parallel with other tests.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	t.Parallel()
	Serial(t, f)
}

// Run is Test for a subtest. A test inside a bubble cannot have subtests.
func Run(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Test(t, f) })
}

// Serial runs f in a bubble. It panics if f leaves a goroutine behind.
func Serial(t *testing.T, f func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// The clock stops after the last cleanup, and some goroutines end only with a timeout.
		t.Cleanup(func() { time.Sleep(testkit.Timeout) })
		f(t)
	})
}

// Inside reports whether the caller runs in a bubble, whose clock starts in the year 2000.
func Inside() bool { return time.Now().Year() == 2000 }

// Tick waits for the next full millisecond of the bubble, by which all work in progress is blocked
// or done. Concurrent callers continue together. Outside a bubble it does nothing.
func Tick() {
	if Inside() {
		time.Sleep(time.Until(time.Now().Truncate(time.Millisecond).Add(time.Millisecond)))
	}
}
