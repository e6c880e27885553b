//go:build e2e

package cluster

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/test/harness"
)

// runSteps returns the summary that .ci/steps prints, without durations and alignment.
func runSteps(commands ...string) (string, error) {
	script := filepath.Join(harness.Root(), ".ci", "steps")
	out, err := exec.Command("bash", append([]string{script}, commands...)...).CombinedOutput()
	_, summary, _ := strings.Cut(string(out), "summary\n")
	return regexp.MustCompile(` +(\d+ s +)?`).ReplaceAllString(summary, " "), err
}

func TestStepsContinueAndListAllFailures(t *testing.T) {
	summary, err := runSteps("echo '--- FAIL: TestA'; echo details; false", "true", "exit 2", "exit 77")
	assert.Error(t, err)
	assert.Equal(t, `FAILED echo '--- FAIL: TestA'; echo details; false
 --- FAIL: TestA
 details
ok true
FAILED exit 2
NOT RUN exit 77
steps: 1 passed, 2 failed, 1 skipped
`, summary)

	_, err = runSteps("true", "exit 77")
	assert.NoError(t, err)
}

// The first step fails only after the second has run.
func TestAStepInTheBackgroundFailsTheRun(t *testing.T) {
	t.Setenv("MARK", t.TempDir()+"/mark")
	summary, err := runSteps(`until [ -e "$MARK" ]; do sleep 0.1; done; false &`, `touch "$MARK"`)
	assert.Error(t, err)
	assert.Regexp(t, `^FAILED until .*\nok touch .*\nsteps: 1 passed, 1 failed`, summary)
}
