package cli

import (
	"context"
	"os/exec"
	"syscall"
)

// shellCommand returns a command of the shell, which is killed when ctx ends. Windows has no
// process groups, so killAll does nothing.
func shellCommand(ctx context.Context, line string) (_ *exec.Cmd, killAll func()) {
	shell := exec.CommandContext(ctx, "cmd.exe")
	shell.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /S /C "` + line + `"`}
	return shell, func() {}
}

const defaultEditor = "notepad"

// editorCommand returns a command that runs an editor on a file. The shell reads line.
func editorCommand(ctx context.Context, line, file string) *exec.Cmd {
	editor, _ := shellCommand(ctx, line+` "`+file+`"`)
	return editor
}
