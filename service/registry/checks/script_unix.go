//go:build unix

package checks

import (
	"os/exec"
	"syscall"
)

// ownGroup makes cmd start a process group, and returns a function that kills the group.
func ownGroup(cmd *exec.Cmd) (kill func() error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
