//go:build unix

package guard

import (
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// Signals returns the signals that are passed on to the command, except the signals that this
// program ignores (nohup, a background job): the command ignores them, too.
func Signals() (signals []os.Signal) {
	all := []os.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2,
	}
	for _, s := range all {
		if !signal.Ignored(s) {
			signals = append(signals, s)
		}
	}
	return signals
}

// EndsWait reports whether the signal ends the wait for a lock.
func EndsWait(s os.Signal) bool { return s != syscall.SIGUSR1 && s != syscall.SIGUSR2 }

// Number returns the number of a signal.
func Number(s os.Signal) int {
	if number, ok := s.(syscall.Signal); ok {
		return int(number)
	}
	return 0
}

// TakeTerminal prepares for a command that runs in a process group of its own. If this program has
// the terminal, the command gets it (foreground), so it can read and gets Ctrl-C directly. Ctrl-Z
// does nothing then, because a command that holds a lock should not stop. restore takes the
// terminal back.
func TakeTerminal(stdin io.Reader) (foreground bool, restore func()) {
	in, ok := stdin.(*os.File)
	if !ok {
		return false, func() {}
	}
	tty := int(in.Fd())
	if group, err := unix.IoctlGetInt(tty, unix.TIOCGPGRP); err != nil || group != unix.Getpgrp() {
		return false, func() {}
	}
	signal.Ignore(syscall.SIGTSTP)
	return true, func() {
		signal.Ignore(syscall.SIGTTOU) // a background process gets this signal when it sets the foreground group
		_ = unix.IoctlSetPointerInt(tty, unix.TIOCSPGRP, unix.Getpgrp())
		signal.Reset(syscall.SIGTTOU, syscall.SIGTSTP)
	}
}

// shellStatus returns the exit status in the convention of shells.
func shellStatus(ws syscall.WaitStatus) int {
	if ws.Signaled() {
		return BySignal + int(ws.Signal())
	}
	return ws.ExitStatus()
}
