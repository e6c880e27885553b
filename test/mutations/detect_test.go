//go:build mutations

package mutations

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// attempts bounds the runs against one mutant. Faults occur at random times, so a run can miss it.
const attempts = 3

// Each test passes without its mutation, and fails with it for the expected reason.
func TestMutationsAreDetected(t *testing.T) {
	intact := os.Getenv("KONSUL_TEST_BINARY")
	require.NotEmpty(t, intact, "KONSUL_TEST_BINARY is not set: use make test-mutations")
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			overlay := m.overlay(t)
			tests := m.build(t, "test", "-c", "-vet=off", "./"+m.pkg)
			out, err := m.run(t, tests, intact)
			require.NoError(t, err, "%s fails without the mutation:\n%s", m.test, out)
			require.Contains(t, out, "--- PASS: "+m.test+" ", "the test did not run")

			program := intact
			if strings.HasPrefix(m.pkg, "test/") {
				program = m.build(t, "build", "-overlay", overlay, "./cmd/konsul")
			} else {
				tests = m.build(t, "test", "-c", "-vet=off", "-overlay", overlay, "./"+m.pkg)
			}
			for attempt := 1; attempt <= attempts; attempt++ {
				out, err = m.run(t, tests, program)
				if found := regexp.MustCompile(m.message).FindString(out); err != nil && found != "" {
					t.Logf("detected by %s in %s, run %d: %.120s", m.test, m.pkg, attempt, found)
					return
				}
			}
			t.Fatalf("the mutation survives: %s did not fail with %q in %d runs. The last one:\n%s", m.test, m.message, attempts, out)
		})
	}
}

// overlay writes the mutated file, and returns the argument of the flag -overlay.
func (m mutation) overlay(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	mutant, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: mutant}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(mutant, m.source(t), 0o600))
	require.NoError(t, os.WriteFile(overlay, text, 0o600))
	return overlay
}

// build runs go build or go test -c, and returns the path of the binary.
func (m mutation) build(t *testing.T, verb string, args ...string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "konsul")
	flags := []string{verb, "-o", binary, "-tags", "hashicorpmetrics," + m.tag, "-ldflags", "-s -w"}
	cmd := exec.CommandContext(t.Context(), "go", append(flags, args...)...)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s:\n%s", cmd, out)
	return binary
}

// run runs the short form of the test against a program, and returns its output.
func (m mutation) run(t *testing.T, tests, program string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), tests, "-test.v", "-test.short", "-test.timeout=10m", fmt.Sprintf("-test.run=^%s$", m.test))
	cmd.Dir = filepath.Join(root, m.pkg)
	cmd.Env = append(os.Environ(), "KONSUL_TEST_BINARY="+program, "KONSUL_TEST_KEEP="+t.TempDir())
	out, err := cmd.CombinedOutput()
	return string(out), err
}
