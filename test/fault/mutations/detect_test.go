//go:build mutations

package mutations

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// attempts bounds the runs against one mutant. Faults occur at random times, so a run can miss it.
const attempts = 3

// The simulation ends at its first failure, or after these times.
const (
	simulateIntact = 20 * time.Second
	simulateMutant = 3 * time.Minute
)

// Each test passes without its mutation, and fails with it for the expected reason.
func TestMutationsAreDetected(t *testing.T) {
	intact := os.Getenv("KONSUL_TEST_BINARY")
	require.NotEmpty(t, intact, "KONSUL_TEST_BINARY is not set: use .ci/run mutations")
	passes := map[string]bool{} // the tests that have passed without a mutation
	for number, m := range mutations {
		if m.faults != "" {
			m.pkg, m.tag, m.test = "test/sim", "failpoints", "TestSimulation"
		}
		t.Run(m.name, func(t *testing.T) {
			if !passes[m.test] {
				out, err := m.run(t, m.buildTests(t), intact, simulateIntact)
				require.NoError(t, err, "%s fails without the mutation:\n%s", m.test, out)
				require.Contains(t, out, "--- PASS: "+m.test+" ", "the test did not run")
				passes[m.test] = true
			}
			flags := mutantFlags(t, number)
			if m.tag == "e2e" {
				m.detect(t, m.buildTests(t), m.build(t, "build", append(flags, "./cmd/konsul")...))
			} else {
				m.detect(t, m.buildTests(t, flags...), intact)
			}
		})
	}
}

// detect runs the test until it fails with the mutation's message.
func (m mutation) detect(t *testing.T, tests, program string) {
	t.Helper()
	var out string
	for attempt := 1; attempt <= attempts; attempt++ {
		var err error
		out, err = m.run(t, tests, program, simulateMutant)
		found := regexp.MustCompile(m.message).FindString(out)
		if err != nil && found != "" {
			t.Logf("detected by %s in %s, run %d: %.120s", m.test, m.pkg, attempt, found)
			return
		}
	}
	t.Fatalf("the mutation survives: %s did not fail with %q in %d runs. The last one:\n%s",
		m.test, m.message, attempts, out)
}

// buildTests returns the path of the test binary.
func (m mutation) buildTests(t *testing.T, flags ...string) string {
	t.Helper()
	return m.build(t, "test", append(flags, "-c", "-vet=off", "./"+m.pkg)...)
}

// strip makes the linker faster, by omitting symbols and debug information.
const strip = "-s -w"

// build runs go build or go test -c, and returns the path of the binary.
func (m mutation) build(t *testing.T, verb string, args ...string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "konsul")
	flags := []string{verb, "-o", binary, "-tags", m.tag, "-ldflags", strip}
	cmd := exec.CommandContext(t.Context(), "go", append(flags, args...)...)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s:\n%s", cmd, out)
	return binary
}

// run runs the test against a program, and returns its output. A simulation takes at most about the
// given time.
func (m mutation) run(t *testing.T, tests, program string, simulate time.Duration) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), tests, "-test.v",
		"-test.timeout=10m", fmt.Sprintf("-test.run=^%s$", m.test))
	if m.tag != "" { // as in .ci/run, which runs the long tests only if they have no tag
		cmd.Args = append(cmd.Args, "-test.short")
	}
	if m.faults != "" {
		cmd.Args = append(cmd.Args, "-faults="+m.faults, "-for="+simulate.String(), "-keep="+t.TempDir())
	}
	cmd.Dir = filepath.Join(root, m.pkg)
	cmd.Env = append(os.Environ(), "KONSUL_TEST_BINARY="+program, "KONSUL_TEST_KEEP="+t.TempDir())
	out, err := cmd.CombinedOutput()
	return string(out), err
}
