//go:build unix && !linux

package guard

import (
	"os"
	"syscall"
)

func groupAttr(foreground bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Foreground: foreground, Ctty: 0}
}

func (t *tree) signalGroup(s syscall.Signal) { _ = syscall.Kill(-t.cmd.Process.Pid, s) } // it may have ended already

func (t *tree) signalAll(s syscall.Signal) {
	t.signalGroup(s)
	t.signalGroup(syscall.SIGCONT) // a stopped process does not notice SIGTERM
}

func (t *tree) gone() bool { return syscall.Kill(-t.cmd.Process.Pid, 0) != nil }

func exitStatus(state *os.ProcessState) int {
	ws, _ := state.Sys().(syscall.WaitStatus)
	return shellStatus(ws)
}
