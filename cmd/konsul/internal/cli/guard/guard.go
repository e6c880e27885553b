// Package guard runs a command for `konsul lock` and ends all processes that it started, even if
// `konsul lock` is killed. On Linux a separate process does that (tree_linux.go).
package guard

import (
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"
)

// The exit statuses of a command that did not end by itself, as shells have them.
const (
	CannotRun = 126
	BySignal  = 128 // plus the signal's number
)

// The control messages for a guard. Every other value is the number of a signal for the command's
// process group.
const (
	EndAll  byte = 0   // end the command and all it started
	Holding byte = 255 // the lock is held
)

// Drain is how long processes that outlive a command may continue, for example to write the last
// output. It is also how long their output is copied if it goes through this program, as it does
// unless it goes to a file or a terminal.
const Drain = time.Second

// guardTick is how often a guard checks whether the processes that it ends are gone.
const guardTick = 20 * time.Millisecond

// guard waits until a command has ended, and ends the processes that it leaves.
type guard struct {
	killAfter   time.Duration // from SIGTERM to SIGKILL
	leave       bool          // processes that the command leaves continue, unless the lock was lost
	holdTimeout time.Duration // end everything if no Holding message arrives for this long
	orders      <-chan byte   // closed: the program that holds the lock is gone, so kill at once
	stderr      io.Writer
}

// Job is a guarded command as `konsul lock` sees it.
type Job struct {
	Order  func(byte)
	Ended  chan struct{} // closed when the guard is done and Status is set
	Status int
}

// follow returns the command's exit status.
func (g *guard) follow(t *tree) int {
	var tick <-chan time.Time // runs while processes are ending
	var drainEnd time.Time    // until then the remaining processes may end by themselves
	var kill time.Time        // when to send SIGKILL; zero: not set
	end := func(grace time.Duration) {
		tick = time.Tick(guardTick)
		kill = time.Now().Add(grace)
		if grace > 0 {
			t.signalAll(syscall.SIGTERM)
		}
	}
	overdue := time.NewTimer(g.holdTimeout)
	defer overdue.Stop()
	ended := t.ended // nil after the command has ended
	for {
		select {
		case <-overdue.C: // `konsul lock` is stopped and cannot renew the lock
			fmt.Fprintln(g.stderr, "konsul: the program that renews the lock is not running; stopping the command")
			end(g.killAfter)
		case order, ok := <-g.orders:
			switch {
			case !ok:
				g.orders = nil
				end(0)
			case order == Holding:
				overdue.Reset(g.holdTimeout)
			case order == EndAll:
				end(g.killAfter)
			default:
				t.signalGroup(syscall.Signal(order))
			}
		case <-ended:
			ended = nil
			othersMayStay := g.leave && kill.IsZero()
			if othersMayStay || t.gone() {
				return t.status
			}
			tick = time.Tick(guardTick)
			drainEnd = time.Now().Add(Drain)
		case now := <-tick:
			switch {
			case ended == nil && t.gone():
				return t.status
			case kill.IsZero() && now.After(drainEnd):
				fmt.Fprintln(g.stderr,
					"konsul: the command has ended; stopping the processes that it left running (--leave keeps them)")
				end(g.killAfter)
			case !kill.IsZero() && !now.Before(kill):
				t.signalAll(syscall.SIGKILL)
			}
		}
	}
}

// Command is a command with the settings of its guard.
type Command struct {
	*exec.Cmd
	KillAfter   time.Duration // from SIGTERM to SIGKILL
	HoldTimeout time.Duration // the guard ends everything if no Holding message arrives for this long
	Leave       bool          // processes that the command leaves continue, unless the lock was lost
	Foreground  bool          // the command gets the terminal
}
