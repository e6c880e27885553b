//go:build e2e && linux

package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// startProcess runs a node as a process of its own, without GOTRACEBACK.
func startProcess(t *testing.T, attr *syscall.SysProcAttr) *exec.Cmd {
	t.Helper()
	binary := harness.Binary(t, harness.Plain)
	cmd := exec.CommandContext(testkit.Context(t), binary, "--port=0", "--dns-addr=", "--persistence-enabled=false",
		"--raft-bind-addr="+testkit.Addr(t))
	var log testkit.Log
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.SysProcAttr = t.TempDir(), []string{}, &log, attr
	err := cmd.Start()
	if err != nil && attr.Cloneflags != 0 {
		t.Skipf("this user cannot make namespaces: %v", err)
	}
	require.NoError(t, err)
	testkit.Until(t, "the node to serve", func() bool { return strings.Contains(log.String(), "serving") })
	return cmd
}

func TestACrashHasItsOwnStatusAndDumpsNoData(t *testing.T) {
	t.Parallel()
	cmd := startProcess(t, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL})
	for file, want := range map[string]string{"limits": `Max core file size +0 +0 `, "coredump_filter": `^0+\n`} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", cmd.Process.Pid, file))
		require.NoError(t, err)
		require.Regexp(t, want, string(text))
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGBUS))
	require.ErrorContains(t, cmd.Wait(), "signal: aborted")
}

func asProcess1() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
}

func TestProcess1ReapsOrphans(t *testing.T) {
	t.Parallel()
	cmd := startProcess(t, asProcess1())
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	// kill -0 succeeds for a zombie.
	const script = `orphan=$(sh -c 'sleep 0.1 & echo $!'); while kill -0 $orphan; do sleep 0.01; done`
	enter := exec.CommandContext(testkit.Context(t), "nsenter", "-t", fmt.Sprint(cmd.Process.Pid), "-U", "-p",
		"--preserve-credentials", "sh", "-c", script)
	if enter.Err != nil {
		t.Skip(enter.Err)
	}
	require.NoError(t, enter.Run())
}

func TestExitStatusOfProcess1(t *testing.T) {
	t.Parallel()
	for sig, want := range map[syscall.Signal]int{syscall.SIGTERM: 0, syscall.SIGQUIT: 128 + int(syscall.SIGABRT)} {
		cmd := startProcess(t, asProcess1())
		require.NoError(t, cmd.Process.Signal(sig))
		_ = cmd.Wait()
		require.Equal(t, want, cmd.ProcessState.ExitCode(), sig)
	}
}
