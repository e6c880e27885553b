// Package testkit has the helpers that the tests of all packages share: the leak check, polling,
// ports, and the kinds of tests. test/DESIGN.md has the rules.
package testkit

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// leakTimeout is the time that goroutines have to end after the last test. goleak itself waits less
// than a second, which is not enough on a busy machine.
const leakTimeout = 10 * time.Second

// Main runs the tests of a package without the user's settings and name server, and exits. The
// package fails if its tests leave a goroutine behind. Call it from TestMain.
func Main(m goleak.TestingM, ignore ...goleak.Option) {
	isolate()
	if code := m.Run(); code != 0 {
		os.Exit(code)
	}
	if err := findLeaks(leakTimeout, ignore...); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL: the tests left goroutines behind:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// MostlyWaiting raises the default of -parallel for a package whose tests mostly wait, such as for
// processes. Call it before Main. Other packages keep Go's default, the number of processors: each
// open engine holds tens of megabytes, and more of them at once only cost page faults.
//
// It does nothing under the race detector, where the same tests mostly compute. Eight of them would
// share the processors of one process, and each would reach Timeout sooner.
func MostlyWaiting() {
	if Race() {
		return
	}
	if err := flag.Set("test.parallel", "8"); err != nil { // m.Run parses the command line later
		panic(err)
	}
}

func findLeaks(timeout time.Duration, ignore ...goleak.Option) error {
	ignore = append(ignore, goleak.IgnoreAnyFunction("os/signal.NotifyContext.func1")) // of go test -fuzz
	return Poll(timeout, func() error { return goleak.Find(ignore...) })
}

// Long skips the test with -short, and so leaves it out of `make test`.
func Long(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("a long test: run it without -short")
	}
}

// raceDetector is set in builds with -race.
var raceDetector bool

// Race reports whether the tests run under the race detector.
func Race() bool { return raceDetector }

// Size chooses the amount of work of a test, such as a number of keys or a duration. It returns
// small with -short, and under the race detector, which makes a test up to ten times slower.
func Size[T any](small, full T) T {
	if testing.Short() || Race() {
		return small
	}
	return full
}
