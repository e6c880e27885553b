package harness

import (
	"testing"

	"github.com/neogan74/konsul/internal/testkit"
)

// Parallel is t.Parallel in the short form. In the long form one test keeps all processors busy.
func Parallel(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Parallel()
	}
}

// Light reports whether tests share the processors and must save CPU time. That is the short form,
// except in benchmarks, whose bounds are for the full load.
func Light() bool { return testing.Short() && !testkit.Measuring() }

// Size is testkit.Size for a scenario that a test shares with a benchmark. It adds a smaller size
// for a Light run.
func Size[T any](light, short, long T) T {
	if Light() {
		return light
	}
	return testkit.Size(short, long)
}
