//go:build unix

package cli

import (
	"context"
	"os/exec"
	"strings"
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

const defaultEditor = "vi"

// editorCommand returns a command that runs an editor on a file. As in git, the shell reads line.
// The editor stays in the terminal's process group, and gets SIGTERM when ctx ends.
func editorCommand(ctx context.Context, line, file string) *exec.Cmd {
	if !strings.ContainsAny(line, ";&|=()\n") {
		line = "exec " + line // or the signals would end the shell instead
	}
	editor := exec.CommandContext(ctx, "/bin/sh", "-c", line+` "$@"`, "sh", file)
	editor.Cancel = func() error { return editor.Process.Signal(syscall.SIGTERM) }
	return editor
}
