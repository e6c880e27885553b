package guard

import (
	"io"
	"os"
	"syscall"
)

// Windows has no such process groups or signals: the command gets an interrupt directly, and it is
// killed when the lock is lost.

// Signals returns the signals that are passed on to the command.
func Signals() []os.Signal { return []os.Signal{os.Interrupt} }

// EndsWait reports whether the signal ends the wait for a lock.
func EndsWait(os.Signal) bool { return true }

// Number returns the number of a signal.
func Number(os.Signal) int { return 2 }

// TakeTerminal does nothing on Windows.
func TakeTerminal(io.Reader) (foreground bool, restore func()) { return false, func() {} }

func groupAttr(bool) *syscall.SysProcAttr { return nil }

func (t *tree) signalGroup(syscall.Signal) {}

func (t *tree) signalAll(syscall.Signal) { _ = t.cmd.Process.Kill() } // it may have ended already

func (t *tree) gone() bool { return true }

func exitStatus(state *os.ProcessState) int { return state.ExitCode() }
