package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	// The pause after a failed write or command doubles from minPullPause to maxPullPause.
	minPullPause = time.Second
	maxPullPause = 30 * time.Second
	// problemPause is the time between two checks whether the operator has solved a problem.
	problemPause = 10 * time.Second
	// refusedPause is the time before a new watch, as after a refused token.
	refusedPause = 2 * time.Second
)

// follow keeps the directory current until the command is interrupted.
func (p *pullCommand) follow(cmd *cobra.Command, c *client.Client) error {
	ctx, stop := context.WithCancelCause(cmd.Context())
	var receiver sync.WaitGroup
	defer receiver.Wait()
	defer stop(nil)
	states := make(chan client.PrefixState, 1)
	receiver.Go(func() { stop(p.receive(ctx, cmd, c, states)) })

	f := &pullFollower{pullCommand: p, cmd: cmd, verbose: true}
	f.pauses = sleep.Backoff{First: minPullPause, Limit: maxPullPause}
	var state client.PrefixState
	for {
		select {
		case <-ctx.Done():
			if cmd.Context().Err() != nil {
				return nil // an interrupt is the normal end
			}
			return context.Cause(ctx)
		case state = <-states:
		case <-f.retry:
		}
		if err := f.attempt(state); err != nil {
			return err
		}
		state.Entries, state.Changed = nil, map[string]bool{} // a retry has no further changes
	}
}

// receive collects the changes in states, until ctx ends or the request turns out to be invalid.
func (p *pullCommand) receive(
	ctx context.Context, cmd *cobra.Command, c *client.Client, states chan client.PrefixState,
) error {
	reportLoss := client.OnDisconnect(lossReporter(cmd.ErrOrStderr()))
	for ctx.Err() == nil {
		for state, err := range c.WatchPrefix(ctx, p.options.Prefix, reportLoss, client.OnlyChanges{}) {
			switch {
			case errors.Is(err, client.ErrBadRequest):
				return err
			case err == nil:
				select {
				case waiting := <-states:
					waiting.Merge(state)
					state = waiting
				default:
				}
				states <- state
			case ctx.Err() == nil:
				p.onOutage(err)
			}
		}
		_ = sleep.For(ctx, refusedPause) // the loop checks ctx
	}
	return nil
}

// pullFollower decides when a watch tries again, and what it reports.
type pullFollower struct {
	*pullCommand
	cmd      *cobra.Command
	retry    <-chan time.Time // nil while the directory is equal to the state
	pauses   sleep.Backoff    // after failures
	verbose  bool             // the next success prints a summary even without a change
	reported []string         // the errors of the last attempt
}

// attempt pulls a state. It returns an error only if the watch must end.
func (f *pullFollower) attempt(state client.PrefixState) error {
	problems, err := f.pull(f.cmd, state, f.verbose)
	if errors.Is(err, kvdir.ErrBusy) {
		return err
	}
	if f.cmd.Context().Err() == nil {
		f.report(pullErrorLines(problems, err))
	}
	f.verbose = false
	f.schedule(err != nil, len(problems) > 0)
	return nil
}

// schedule sets the time of the next attempt, which a new state may precede.
func (f *pullFollower) schedule(failed, hasProblems bool) {
	if failed {
		f.retry = time.After(f.pauses.Next())
		return
	}
	f.retry = nil
	f.pauses.Reset()
	if hasProblems {
		f.retry = time.After(problemPause)
	}
}

// report prints each error once for as long as it lasts, and says when the last one has ended.
func (f *pullFollower) report(lines []string) {
	for _, line := range lines {
		if !slices.Contains(f.reported, line) {
			fmt.Fprintln(f.cmd.ErrOrStderr(), "konsul:", line)
		}
	}
	if len(lines) == 0 && len(f.reported) > 0 {
		fmt.Fprintln(f.cmd.ErrOrStderr(), "konsul: kv pull: the errors above are resolved")
	}
	f.reported = lines
}
