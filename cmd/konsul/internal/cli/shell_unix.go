//go:build unix

package cli

import (
	"context"
	"os/exec"
	"syscall"
)

// shellCommand returns a command of the shell in its own process group, which gets SIGTERM when ctx
// ends. killAll kills what is left of the group.
func shellCommand(ctx context.Context, line string) (_ *exec.Cmd, killAll func()) {
	shell := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGTERM) }
	return shell, func() {
		if shell.Process != nil {
			_ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) // the group may be empty
		}
	}
}
