package testkit

import (
	"cmp"
	"flag"
	"testing"
)

// Measuring reports whether go test runs benchmarks (-bench). They run one at a time, so a helper
// may then use the full load and the default timeouts.
func Measuring() bool {
	bench := flag.Lookup("test.bench")
	return bench != nil && bench.Value.String() != ""
}

// AtMost bounds a figure that depends on the machine and its load: latency, CPU time or memory.
// Only a benchmark checks the bound. So a test and a benchmark can share a scenario, and the test
// still passes on a busy machine.
func AtMost[T cmp.Ordered](t testing.TB, figure string, got, limit T) {
	t.Helper()
	if isBenchmark(t) && got > limit {
		t.Errorf("%s: %v, want at most %v", figure, got, limit)
	}
}

// AtLeast is AtMost for a lower bound, such as a rate.
func AtLeast[T cmp.Ordered](t testing.TB, figure string, got, limit T) {
	t.Helper()
	if isBenchmark(t) && got < limit {
		t.Errorf("%s: %v, want at least %v", figure, got, limit)
	}
}

func isBenchmark(t testing.TB) bool {
	t.Helper()
	_, ok := t.(*testing.B)
	return ok
}
