package testkit

import (
	"cmp"
	"os"
	"strings"
	"sync"
	"testing"
)

// perfTests has the names of the tests that have called Perf.
var perfTests sync.Map

// Measuring reports whether this is the performance suite, `make test-perf`, which runs one test at
// a time.
func Measuring() bool { return os.Getenv("KONSUL_TEST_PERF") == "1" }

// Perf adds a test to the performance suite. The test still runs in the other suites, without the
// bounds of AtMost and AtLeast. Call it in the Test function itself: the Makefile finds it there.
func Perf(t testing.TB) {
	t.Helper()
	perfTests.Store(t.Name(), true)
}

// PerfOnly is Perf for a test that only measures. The other suites skip the test.
func PerfOnly(t testing.TB) {
	t.Helper()
	Perf(t)
	if !Measuring() {
		t.Skip("a measurement: make test-perf runs it")
	}
}

// AtMost bounds a figure that depends on the machine and its load: latency, CPU time or memory.
// Only the performance suite checks the bound. The test must have called Perf.
func AtMost[T cmp.Ordered](t testing.TB, figure string, got, limit T) {
	t.Helper()
	if checksBounds(t) && got > limit {
		t.Errorf("%s: %v, want at most %v", figure, got, limit)
	}
}

// AtLeast is AtMost for a lower bound, such as a rate.
func AtLeast[T cmp.Ordered](t testing.TB, figure string, got, limit T) {
	t.Helper()
	if checksBounds(t) && got < limit {
		t.Errorf("%s: %v, want at least %v", figure, got, limit)
	}
}

// checksBounds is Measuring. It fails a test that has a bound which no suite would check.
func checksBounds(t testing.TB) bool {
	t.Helper()
	name, _, _ := strings.Cut(t.Name(), "/")
	if _, ok := perfTests.Load(name); !ok {
		t.Errorf("%s has a bound but is not in the performance suite: call testkit.Perf(t) first", name)
	}
	return Measuring()
}
