package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli/guard"
)

// lockRun is one command under a lock.
type lockRun struct {
	flags   *lockFlags
	lock    *client.Lock
	signals <-chan os.Signal
	stop    <-chan struct{} // closed when this program is to end
	stderr  io.Writer
	what    string
	lost    error
}

// run runs the command under a guard and returns its exit status. It returns an error if the
// command could not be started.
func (r *lockRun) run(cmd *exec.Cmd) (int, error) {
	foreground, restore := guard.TakeTerminal(cmd.Stdin)
	defer restore()
	cmd.WaitDelay = guard.Drain
	j, err := guard.Start(guard.Command{
		Cmd:         cmd,
		KillAfter:   r.flags.killAfter,
		HoldTimeout: r.flags.ttl * 2 / 3,
		Leave:       r.flags.leave,
		Foreground:  foreground,
	})
	if err != nil {
		return 0, &ExitError{
			Code: guard.CannotRun,
			Err:  fmt.Errorf("%s: running %s: %w", r.what, readable([]byte(cmd.Path)), err),
		}
	}
	r.follow(j)
	return j.Status, nil
}

// follow passes signals on until the command has ended, and ends the command when the lock is lost.
func (r *lockRun) follow(j *guard.Job) {
	lost := r.lock.Lost()
	stop := r.stop
	// The lock is renewed at each third of the TTL, so it lasts for at least two thirds of it if
	// this program is stopped now.
	hold := time.NewTicker(max(r.flags.ttl/8, time.Millisecond))
	defer hold.Stop()
	for {
		select {
		case <-hold.C:
			if r.lock.Held() {
				j.Order(guard.Holding)
			}
		case <-j.Ended:
			return
		case s := <-r.signals:
			j.Order(byte(guard.Number(s)))
		case <-stop:
			stop = nil
			j.Order(guard.EndAll)
		case <-lost:
			lost = nil
			r.lost = r.lock.Err()
			fmt.Fprintf(r.stderr, "konsul: %s: %s; stopping the command\n", r.what, oneLine(r.lost.Error()))
			j.Order(guard.EndAll)
		}
	}
}

// unlock releases the lock. It returns an error if the lock was lost while the command ran.
func (r *lockRun) unlock(ctx context.Context) error {
	err := r.flags.release(ctx, r.lock)
	switch {
	case r.lost != nil:
		return r.lost
	case errors.Is(err, client.ErrLockLost):
		return err
	case err != nil:
		fmt.Fprintf(r.stderr, "konsul: %s: %s; it is free in %v at the latest\n",
			r.what, Reason(err), r.flags.ttl+r.flags.delay)
	}
	return nil
}
