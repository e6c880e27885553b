//go:build e2e

package docs

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/test/harness"
)

// commandTimeout ends a command that hangs. Some commands compile a program.
const commandTimeout = 5 * time.Minute

// shell is the terminal of a reader: one bash, whose variables and jobs last from one command to
// the next.
type shell struct {
	t        *testing.T
	dir      string // the working directory at the start
	private  string // for the files that the reader must not see
	input    io.Writer
	statuses *os.File // bash prints the exit status of each command here
	commands int
}

// startShell starts bash as the first process of a PID namespace, so the kernel ends all processes
// of a page with it. A separate network lets all pages use the documented ports at the same time.
func startShell(t *testing.T, separateNetwork bool) *shell {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to run the page in namespaces of its own")
	}
	s := &shell{t: t, dir: t.TempDir(), private: t.TempDir()}
	require.NoError(t, os.Symlink(harness.Binary(t, harness.Plain), filepath.Join(s.private, "konsul")))
	self, err := os.Executable()
	require.NoError(t, err)

	args := []string{"--pid", "--mount-proc", "--kill-child"}
	setup := `for file in "$CHECKOUT"/test/e2e/docs/*.sh; do source "$file"; done`
	if separateNetwork {
		args = append(args, "--net")
		setup += "; ip link set lo up"
	}
	cmd := exec.Command("unshare", append(args, "bash")...)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), "PATH="+s.private+":"+os.Getenv("PATH"), "CHECKOUT="+harness.Root(),
		"TEST_PROGRAM="+self)
	cmd.Env = append(cmd.Env, "KONSUL_AUTHOR=alice") // the reader of the pages
	input, err := cmd.StdinPipe()
	require.NoError(t, err)
	statuses, output, err := os.Pipe()
	require.NoError(t, err)
	s.input, s.statuses = input, statuses
	cmd.Stdout, cmd.Stderr = output, os.Stderr
	require.NoError(t, cmd.Start())
	output.Close()
	t.Cleanup(func() {
		input.Close()
		// After a timeout, bash still waits for the command and does not see the end of its input.
		kill := time.AfterFunc(10*time.Second, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait()
		kill.Stop()
		statuses.Close()
	})
	_, err = s.script(setup)
	require.NoError(t, err, "these tests need unshare, ip and the permission to create namespaces")
	return s
}

// run runs shell code, and returns its output and its exit status. After an error the shell is no
// longer usable.
func (s *shell) run(code string) (output string, status int, err error) {
	// Each command has its own output file, because a background job continues to write to it.
	s.commands++
	file := filepath.Join(s.private, fmt.Sprint(s.commands))
	require.NoError(s.t, os.WriteFile(file, []byte(code+"\n"), 0o600))
	require.NoError(s.t, s.statuses.SetReadDeadline(time.Now().Add(commandTimeout)))
	fmt.Fprintf(s.input, "source %[1]q </dev/null &>%[1]q.out; echo $?; set +e\n", file)
	_, err = fmt.Fscanln(s.statuses, &status)
	printed, _ := os.ReadFile(file + ".out") // it is missing if bash has not started
	if err != nil {
		return "", 0, fmt.Errorf("%s\nfails or does not end (%w), and prints\n%s", code, err, printed)
	}
	return string(printed), status, nil
}

// script runs commands that must all succeed, and returns their output.
func (s *shell) script(code string) (string, error) {
	output, _, err := s.run("set -e; " + code)
	return output, err
}
